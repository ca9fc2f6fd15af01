//! Reads the secrets of the node file that are in files of their own, such as mounted Kubernetes Secrets.
//!
//! Only the passwords of smarthosts are secrets with a key for their value. For the admin token and private keys, the file has
//! only paths.

use std::{fs, path::Path};

use securanet_delivery::route::{LoginSettings, RouterSettings};

use super::check::InvalidValue;

/// Reads the passwords of all smarthosts that are in files. An error has the path of its key below `delivery`.
pub(crate) fn read(routing: &mut RouterSettings) -> Result<(), InvalidValue> {
    for (at, route) in routing.routes.iter_mut().enumerate() {
        if let Some(login) = &mut route.login {
            read_password(login).map_err(|(problem, remedy)| InvalidValue {
                key: format!("routing.routes[{at}].login.password_file"),
                problem,
                remedy: remedy.to_owned(),
            })?;
        }
    }
    Ok(())
}

fn read_password(login: &mut LoginSettings) -> Result<(), (String, &'static str)> {
    let Some(file) = &login.password_file else { return Ok(()) };
    if !login.password.is_empty() {
        return Err(("there is a password too".to_owned(), "remove one of them"));
    }
    let password = line_of(file).map_err(|cause| (cause, "give a file that the node's user can read"))?;
    if password.is_empty() {
        return Err((format!("{} is empty", file.display()), "write the password at the smarthost into it"));
    }
    login.password = password;
    Ok(())
}

/// The text of a file without its last line end, which editors and `echo` add.
pub(crate) fn line_of(file: &Path) -> Result<String, String> {
    let text = fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))?;
    let line = text.strip_suffix('\n').unwrap_or(&text);
    Ok(line.strip_suffix('\r').unwrap_or(line).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_is_read_from_its_file() {
        let folder = tempfile::tempdir().expect("folder");
        let file = folder.path().join("password");
        let password_of = |content: Option<&str>, more: &str| {
            match content {
                Some(content) => fs::write(&file, content).expect("written"),
                None => fs::remove_file(&file).expect("removed"),
            }
            let login = format!("login = {{ user = \"u\", password_file = {file:?}{more} }}");
            let text = format!("[[routes]]\nname = \"a\"\nhosts = [\"mx.test\"]\n{login}");
            let mut routing: RouterSettings = toml::from_str(&text).expect("settings");
            read(&mut routing).map(|()| routing.routes[0].login.clone().expect("a login").password)
        };
        for (content, password) in [("secret", "secret"), ("a b \n", "a b "), ("two\n\n", "two\n"), ("dos\r\n", "dos")]
        {
            assert_eq!(password_of(Some(content), ""), Ok(password.to_owned()), "{content:?}");
        }
        let problem =
            |read: Result<String, InvalidValue>| read.map_err(|error| (error.key, error.problem)).expect_err("");
        let (key, twice) = problem(password_of(Some("secret"), ", password = \"other\""));
        assert_eq!(
            (key.as_str(), twice.as_str()),
            ("routing.routes[0].login.password_file", "there is a password too")
        );
        assert!(problem(password_of(Some("\n"), "")).1.contains("is empty"));
        assert!(problem(password_of(None, "")).1.contains("No such file"));
    }
}
