//! Parses the configuration files of `psql`, `aws` and `mariadb`, without any I/O.

use zeroize::Zeroizing;

/// Finds the password for this endpoint and user in a `.pgpass` file, whose lines have the form
/// `host:port:database:user:password`. The first line that matches is used, whatever its database is.
pub fn pgpass_password(file: &str, endpoint: &str, user: &str) -> Option<Zeroizing<String>> {
    let (host, port) = endpoint.rsplit_once(':').unwrap_or((endpoint, "5432"));
    for line in file.lines().filter(|line| !line.starts_with('#')) {
        let mut fields = pgpass_fields(line);
        if let [line_host, line_port, _database, line_user, _password] = fields.as_slice()
            && pgpass_field_matches(line_host, host)
            && pgpass_field_matches(line_port, port)
            && pgpass_field_matches(line_user, user)
        {
            // The password is the last field.
            return fields.pop();
        }
    }
    None
}

fn pgpass_field_matches(field: &str, value: &str) -> bool {
    field == "*" || field == value
}

/// Splits a line of a `.pgpass` file at colons, into at most five fields. A backslash escapes the next character.
fn pgpass_fields(line: &str) -> Vec<Zeroizing<String>> {
    const FIELDS_MAX: usize = 5;
    let mut fields = vec![Zeroizing::new(String::new())];
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        let last = fields.len() - 1;
        match letter {
            ':' if fields.len() < FIELDS_MAX => fields.push(Zeroizing::new(String::new())),
            '\\' => {
                if let Some(escaped) = letters.next() {
                    fields[last].push(escaped);
                }
            }
            letter => fields[last].push(letter),
        }
    }
    fields
}

/// Finds the value of a key in an AWS file, which has `[section]` headers followed by `key = value` lines.
pub fn aws_file_value(file: &str, section: &str, key: &str) -> Option<Zeroizing<String>> {
    let mut lines = file.lines();
    lines.find(|line| is_section_header(line.trim(), section))?;
    let pairs = lines.take_while(|line| !line.trim().starts_with('[')).filter_map(|line| line.split_once('='));
    // Deeper lines belong to the key above them, such as `s3 =`.
    let indentation = |name: &str| name.len() - name.trim_start().len();
    let mut pairs = pairs.filter(|(name, _)| !name.trim().starts_with(['#', ';'])).peekable();
    let top = indentation(pairs.peek()?.0);
    let (_, value) = pairs.find(|(name, _)| indentation(name) <= top && name.trim().eq_ignore_ascii_case(key))?;
    Some(Zeroizing::new(value.trim().to_owned()))
}

/// Whether the line is `[section]`. The amount of white space between the brackets does not matter.
fn is_section_header(line: &str, section: &str) -> bool {
    let Some(after_bracket) = line.strip_prefix('[') else { return false };
    let name = after_bracket.split(']').next().unwrap_or_default();
    name.split_whitespace().eq(section.split_whitespace())
}

/// The groups of an option file that the `mariadb` client reads.
const CLIENT_GROUPS: [&str; 5] = ["client", "client-server", "client-mariadb", "mariadb-client", "mysql"];

/// Finds an option in the client groups of a MariaDB option file. If it is set more than once, the last value is used.
pub fn mariadb_option(file: &str, option: &str) -> Option<Zeroizing<String>> {
    let mut is_in_client_group = false;
    let mut last_value = None;
    for line in file.lines().map(str::trim) {
        if let Some(after_bracket) = line.strip_prefix('[') {
            let group = after_bracket.split(']').next().unwrap_or_default().trim_end();
            is_in_client_group = CLIENT_GROUPS.contains(&group);
        } else if is_in_client_group
            // `;` starts a comment, and `!` a directive such as `!include`, which we don't follow.
            && !line.starts_with([';', '!'])
            && let Some((name, value)) = without_comment(line).split_once('=')
            && name.trim_end() == option
        {
            last_value = Some(unescape(value.trim()));
        }
    }
    last_value
}

/// Cuts the line at the first `#` outside quotes.
fn without_comment(line: &str) -> &str {
    let mut quote = None;
    let mut is_escaped = false;
    for (index, letter) in line.char_indices() {
        match letter {
            '#' if quote.is_none() => return &line[..index],
            '"' | '\'' if !is_escaped && quote.is_none() => quote = Some(letter),
            '"' | '\'' if !is_escaped && quote == Some(letter) => quote = None,
            _ => {}
        }
        is_escaped = quote.is_some() && letter == '\\' && !is_escaped;
    }
    line
}

/// Removes a pair of matching quotes around a value.
fn without_quotes(value: &str) -> &str {
    for quote in ['"', '\''] {
        if let Some(after_quote) = value.strip_prefix(quote)
            && let Some(inner) = after_quote.strip_suffix(quote)
        {
            return inner;
        }
    }
    value
}

/// Removes the quotes around the value of a MariaDB option, and replaces its escape sequences.
fn unescape(value: &str) -> Zeroizing<String> {
    let value = without_quotes(value);
    let mut text = Zeroizing::new(String::with_capacity(value.len()));
    let mut letters = value.chars();
    while let Some(letter) = letters.next() {
        let escaped = if letter == '\\' { letters.next() } else { None };
        let letter = match escaped {
            None => letter,
            Some('n') => '\n',
            Some('t') => '\t',
            Some('r') => '\r',
            Some('b') => '\u{8}',
            Some('s') => ' ',
            Some(symbol @ ('"' | '\'' | '\\')) => symbol,
            // An unknown escape sequence keeps its backslash.
            Some(other) => {
                text.push('\\');
                other
            }
        };
        text.push(letter);
    }
    text
}

#[cfg(test)]
mod pgpass_tests {
    use super::pgpass_password;

    #[test]
    fn a_line_without_a_password_is_skipped() {
        assert!(pgpass_password("db:5432:*:ada\n", "db:5432", "ada").is_none());
        let password = pgpass_password("db:5432:*:ada\n*:*:*:ada:s3cret\n", "db:5432", "ada");
        assert_eq!(password.as_deref().map(String::as_str), Some("s3cret"));
    }
}

#[cfg(test)]
mod mariadb_options_tests {
    use super::mariadb_option;

    /// The values are those that `mariadb --print-defaults` shows.
    #[test]
    fn options_are_read_like_mariadb_reads_them() {
        for (line, value) in [
            (r#"password="a#b""#, "a#b"),
            ("password = a#b", "a"),
            ("password='it\"s' # old", "it\"s"),
            (r#"password="a\"b#c""#, "a\"b#c"),
            (r"password=a\\b\sc\d", r"a\b c\d"),
            ("password=\"open", "\"open"),
            ("password=", ""),
            ("password=first\n[mysqld]\npassword=server\n[mysql]\npassword=last", "last"),
        ] {
            let file = format!("[client]\n# password=no\n;password=no\n{line}\n");
            assert_eq!(mariadb_option(&file, "password").as_deref().map(String::as_str), Some(value), "{line}");
        }
        assert!(mariadb_option("password=x\n[mysqld]\npassword=y", "password").is_none());
    }
}
