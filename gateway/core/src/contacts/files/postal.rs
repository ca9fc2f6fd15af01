//! Collects the parts of a row's postal addresses, each address apart from the others.

use super::{labels, line::Line};

/// A part of an address. The first seven are the components of `ADR`, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Part {
    PostBox,
    Extended,
    Street,
    City,
    Region,
    PostalCode,
    Country,
    /// The whole address in lines, as on an envelope.
    Formatted,
    /// It stands for the country if that has no name.
    CountryCode,
}

impl Part {
    pub(super) const COMPONENTS: [Self; 7] =
        [Self::PostBox, Self::Extended, Self::Street, Self::City, Self::Region, Self::PostalCode, Self::Country];
}

#[derive(Debug)]
struct Address {
    label: String,
    instance: usize,
    parts: [String; 9],
}

#[derive(Debug, Default)]
pub(super) struct Addresses(Vec<Address>);

impl Addresses {
    /// The part of the address with this label and number.
    pub(super) fn part(&mut self, label: &str, instance: usize, part: Part) -> &mut String {
        let known = self.0.iter().position(|address| address.instance == instance && address.label == label);
        let index = known.unwrap_or_else(|| {
            self.0.push(Address { label: label.to_owned(), instance, parts: Default::default() });
            self.0.len() - 1
        });
        &mut self.0[index].parts[part as usize]
    }

    pub(super) fn into_lines(self) -> impl Iterator<Item = Line> {
        self.0.into_iter().flat_map(Address::into_lines)
    }
}

impl Address {
    fn into_lines(mut self) -> Vec<Line> {
        if self.parts[Part::Country as usize].is_empty() {
            self.parts.swap(Part::Country as usize, Part::CountryCode as usize);
        }
        let formatted = std::mem::take(&mut self.parts[Part::Formatted as usize]);
        if self.is_only_whole_in(&formatted) {
            self.parts[Part::Street as usize].clear();
        }
        let has_street = !self.parts[Part::Street as usize].is_empty();
        let mut lines = Vec::new();
        if !has_street {
            self.parts[Part::Street as usize] = self.lines_without_parts(&formatted);
        }
        lines.push(labels::typed("ADR", self.parts[..Part::COMPONENTS.len()].to_vec(), &self.label));
        let first_line = self.parts[Part::Street as usize].lines().next().unwrap_or_default();
        if has_street && !formatted.is_empty() && !formatted.contains(first_line) {
            let mut components = vec![String::new(); Part::COMPONENTS.len()];
            components[Part::Street as usize] = formatted;
            lines.push(labels::typed("ADR", components, &self.label));
        }
        lines
    }

    /// Whether a formatted address has the street, and more that may be the missing city or postal code.
    fn is_only_whole_in(&self, formatted: &str) -> bool {
        [Part::City, Part::PostalCode].into_iter().any(|part| self.parts[part as usize].is_empty())
            && self.parts[Part::Street as usize].lines().all(|line| formatted.contains(line))
            && !self.lines_without_parts(formatted).is_empty()
    }

    /// The lines of a formatted address that do not just repeat the other parts.
    fn lines_without_parts(&self, formatted: &str) -> String {
        let is_new = |line: &&str| {
            let parts = self.parts.iter().flat_map(|part| part.lines()).filter(|part| !part.is_empty());
            parts.fold((*line).to_owned(), |rest, part| rest.replace(part, "")).contains(char::is_alphanumeric)
        };
        formatted.lines().filter(is_new).collect::<Vec<_>>().join("\n")
    }
}
