//! The default of a setting, worked out from the expression in the code: numbers, texts, lists, durations and constants.
//!
//! An expression that only a running process can answer (the machine's name) gives nothing; then the setting's doc comment has to
//! say the default.

use std::{collections::BTreeMap, fmt};

use syn::{BinOp, Block, Expr, ExprCall, Item, Lit, Pat, Stmt, Token, punctuated::Punctuated};

use super::sources::{Source, Sources};

/// A default.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    /// `None`: the setting is not set.
    Nothing,
    /// A number; durations are seconds.
    Number(f64),
    /// A text, address, boolean or name of a variant.
    Text(String),
    /// A list.
    List(Vec<Value>),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str("none"),
            Self::Number(number) => write!(f, "`{number}`{}", binary_size(*number)),
            Self::Text(text) => write!(f, "`{text}`"),
            Self::List(values) if values.is_empty() => f.write_str("empty"),
            Self::List(values) => {
                let texts: Vec<String> = values.iter().map(ToString::to_string).collect();
                f.write_str(&texts.join(", "))
            }
        }
    }
}

/// ` (50 MiB)` behind a number of bytes that people know by this name.
fn binary_size(number: f64) -> String {
    let units = [("GiB", 1024.0 * 1024.0 * 1024.0), ("MiB", 1024.0 * 1024.0)];
    let fits = units.into_iter().find(|(_, size)| number >= *size && number % size == 0.0);
    fits.map_or_else(String::new, |(unit, size)| format!(" ({} {unit})", number / size))
}

/// Local variables, and closures with their parameter.
type Scope<'s> = BTreeMap<String, Local<'s>>;

#[derive(Clone)]
enum Local<'s> {
    Value(Value),
    Closure(String, &'s Expr),
}

/// Evaluates expressions of one source file.
#[derive(Clone, Copy)]
pub(crate) struct Defaults<'s> {
    pub(crate) sources: &'s Sources,
    pub(crate) source: &'s Source,
}

impl<'s> Defaults<'s> {
    /// The value of a function without parameters, named as `#[serde(default = "...")]` names it.
    pub(crate) fn of_function(self, path: &str) -> Option<Value> {
        let (module, name) = path.rsplit_once("::").unwrap_or(("", path));
        let source = match module.rsplit("::").next() {
            Some("") | None => self.source,
            Some(module) => {
                let is_module = |source: &&Source| source.package == self.source.package && source.is_module(module);
                self.sources.0.iter().find(is_module)?
            }
        };
        let of_name = |item: &'s Item| match item {
            Item::Fn(function) if function.sig.ident == name => Some(&*function.block),
            _ => None,
        };
        let (source, block) = self.sources.find(source, name, of_name)?;
        Self { source, ..self }.block(block, Scope::new()).map(|(value, _)| value)
    }

    /// The value of each field that `impl Default for NAME` sets.
    pub(crate) fn of_fields(self, name: &str) -> BTreeMap<String, Option<Value>> {
        let block = |item: &'s Item| {
            let Item::Impl(item) = item else { return None };
            let is_default = item.trait_.as_ref().is_some_and(|(path, _)| path.is_ident("Default"));
            let is_of_name = matches!(&*item.self_ty, syn::Type::Path(of) if of.path.is_ident(name));
            item.items.iter().filter(|_| is_default && is_of_name).find_map(|item| match item {
                syn::ImplItem::Fn(function) => Some(&function.block),
                _ => None,
            })
        };
        let Some(block) = self.source.file().items.iter().find_map(block) else { return BTreeMap::new() };
        let (scope, last) = self.locals(block, Scope::new());
        let Some(Expr::Struct(fields)) = last else { return BTreeMap::new() };
        let value = |field: &'s syn::FieldValue| match &field.member {
            syn::Member::Named(name) => Some((name.to_string(), self.value(&field.expr, &scope))),
            syn::Member::Unnamed(_) => None,
        };
        fields.fields.iter().filter_map(value).collect()
    }

    fn locals(self, block: &'s Block, mut scope: Scope<'s>) -> (Scope<'s>, Option<&'s Expr>) {
        for statement in &block.stmts {
            if let Stmt::Local(local) = statement
                && let (Some(name), Some(init)) = (pattern_name(&local.pat), &local.init)
            {
                let value = match &*init.expr {
                    Expr::Closure(closure) => {
                        let parameter = closure.inputs.first().and_then(pattern_name).unwrap_or_default();
                        Some(Local::Closure(parameter, &closure.body))
                    }
                    other => self.value(other, &scope).map(Local::Value),
                };
                scope.extend(value.map(|value| (name, value)));
            }
        }
        let last = match block.stmts.last() {
            Some(Stmt::Expr(last, None)) => Some(last),
            _ => None,
        };
        (scope, last)
    }

    fn block(self, block: &'s Block, scope: Scope<'s>) -> Option<(Value, Scope<'s>)> {
        let (scope, last) = self.locals(block, scope);
        Some((self.value(last?, &scope)?, scope))
    }

    fn value(self, expression: &'s Expr, scope: &Scope<'s>) -> Option<Value> {
        match expression {
            Expr::Lit(literal) => match &literal.lit {
                Lit::Int(number) => number.base10_parse().ok().map(Value::Number),
                Lit::Float(number) => number.base10_parse().ok().map(Value::Number),
                Lit::Str(text) => Some(Value::Text(text.value())),
                Lit::Bool(truth) => Some(Value::Text(truth.value.to_string())),
                _ => None,
            },
            Expr::Paren(inner) => self.value(&inner.expr, scope),
            Expr::Reference(inner) => self.value(&inner.expr, scope),
            Expr::Cast(inner) => self.value(&inner.expr, scope),
            Expr::Binary(binary) => {
                let (left, right) = (self.number(&binary.left, scope)?, self.number(&binary.right, scope)?);
                let number = match binary.op {
                    BinOp::Add(_) => left + right,
                    BinOp::Sub(_) => left - right,
                    BinOp::Mul(_) => left * right,
                    BinOp::Div(_) => left / right,
                    BinOp::Shl(_) => left * right.exp2(),
                    _ => return None,
                };
                Some(Value::Number(number))
            }
            Expr::MethodCall(call) => {
                let keeps = ["to_owned", "to_string", "into", "clone", "parse", "expect", "unwrap"];
                let keeps = keeps.contains(&call.method.to_string().as_str());
                keeps.then(|| self.value(&call.receiver, scope)).flatten()
            }
            Expr::Array(list) => {
                list.elems.iter().map(|value| self.value(value, scope)).collect::<Option<_>>().map(Value::List)
            }
            Expr::Macro(call) if call.mac.path.is_ident("vec") => {
                let list = call.mac.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated).ok()?;
                // These expressions belong to no file; a test leaks its few lists.
                let list: &'s Vec<Expr> = Box::leak(Box::new(list.into_iter().collect()));
                list.iter().map(|value| self.value(value, scope)).collect::<Option<_>>().map(Value::List)
            }
            Expr::Path(path) => self.path(&path.path, scope),
            Expr::Call(call) => self.call(call, scope),
            _ => None,
        }
    }

    fn number(self, expression: &'s Expr, scope: &Scope<'s>) -> Option<f64> {
        match self.value(expression, scope) {
            Some(Value::Number(number)) => Some(number),
            _ => None,
        }
    }

    fn path(self, path: &syn::Path, scope: &Scope<'s>) -> Option<Value> {
        let names: Vec<String> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        match names.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["None"] => Some(Value::Nothing),
            [.., "Ipv4Addr", "LOCALHOST"] => Some(Value::Text("127.0.0.1".to_owned())),
            [.., "Duration", "ZERO"] => Some(Value::Number(0.0)),
            [name] if name.to_uppercase() != name => match scope.get(name)? {
                Local::Value(value) => Some(value.clone()),
                Local::Closure(..) => None,
            },
            [.., name] if name.to_uppercase() == name => {
                let constant = |item: &'s Item| match item {
                    Item::Const(item) if item.ident == name => Some(&*item.expr),
                    _ => None,
                };
                let (source, expression) = self.sources.find(self.source, name, constant)?;
                Self { source, ..self }.value(expression, &Scope::new())
            }
            // Variants of settings are written in lower case.
            [.., _, variant] => Some(Value::Text(variant.to_lowercase())),
            _ => None,
        }
    }

    fn call(self, call: &'s ExprCall, scope: &Scope<'s>) -> Option<Value> {
        let Expr::Path(function) = &*call.func else { return None };
        let names: Vec<String> = function.path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        let argument = |at: usize| self.value(call.args.iter().nth(at)?, scope);
        match names.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            [.., "Vec" | "BTreeMap", "new"] => Some(Value::List(Vec::new())),
            [.., "Duration", "from_secs"] | ["Some"] | [.., "IpAddr", "V4" | "V6"] => argument(0),
            [.., "Duration", "from_millis"] => match argument(0)? {
                Value::Number(millis) => Some(Value::Number(millis / 1000.0)),
                _ => None,
            },
            [.., "SocketAddr", "new"] => match (argument(0)?, argument(1)?) {
                (Value::Text(address), Value::Number(port)) => Some(Value::Text(format!("{address}:{port}"))),
                _ => None,
            },
            [name] => {
                let Some(Local::Closure(parameter, body)) = scope.get(name) else { return self.of_function(name) };
                let mut inner = scope.clone();
                inner.extend(argument(0).map(|value| (parameter.clone(), Local::Value(value))));
                self.value(body, &inner)
            }
            _ => None,
        }
    }
}

fn pattern_name(pattern: &Pat) -> Option<String> {
    match pattern {
        Pat::Ident(name) => Some(name.ident.to_string()),
        Pat::Type(typed) => pattern_name(&typed.pat),
        _ => None,
    }
}
