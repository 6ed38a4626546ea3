//! Splits option values such as `source=a,target=b` as CSV, as Docker does.

/// Why a record cannot be split, in the words of Go's parser. Columns count bytes, from 1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CsvError {
    #[error("parse error on line 1, column {column}: extraneous or missing \" in quoted-field")]
    UnbalancedQuote { column: usize },
    #[error("parse error on line 1, column {column}: bare \" in non-quoted-field")]
    BareQuote { column: usize },
}

/// The fields of one record, with Go's quoting rules: a field can be quoted, and `""` is a quote inside quotes.
pub fn fields(text: &str) -> Result<Vec<String>, CsvError> {
    let mut fields = Vec::new();
    let mut rest = text;
    loop {
        let column = text.len() - rest.len() + 1;
        let (field, after) = if let Some(quoted) = rest.strip_prefix('"') {
            let unclosed = || CsvError::UnbalancedQuote { column: text.len() + 1 };
            quoted_field(quoted).ok_or_else(unclosed)?
        } else {
            let end = rest.find(',').unwrap_or(rest.len());
            if let Some(quote) = rest[..end].find('"') {
                return Err(CsvError::BareQuote { column: column + quote });
            }
            (rest[..end].to_owned(), &rest[end..])
        };
        fields.push(field);
        match after.strip_prefix(',') {
            Some(next) => rest = next,
            None if after.is_empty() => return Ok(fields),
            None => {
                return Err(CsvError::UnbalancedQuote { column: text.len() - after.len() + 1 });
            }
        }
    }
}

/// The field up to its closing quote, and the text after it.
fn quoted_field(text: &str) -> Option<(String, &str)> {
    let mut field = String::new();
    let mut rest = text;
    loop {
        let quote = rest.find('"')?;
        field.push_str(&rest[..quote]);
        rest = &rest[quote + 1..];
        match rest.strip_prefix('"') {
            Some(next) => {
                field.push('"');
                rest = next;
            }
            None => return Some((field, rest)),
        }
    }
}

/// `key=value` with the key in lower case. A field without `=` has an empty value.
pub fn pair(field: &str) -> (String, &str) {
    let (key, value) = field.split_once('=').unwrap_or((field, ""));
    (key.trim().to_lowercase(), value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_split_as_in_go() {
        let owned = |texts: &[&str]| Ok(texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>());
        assert_eq!(fields("a=1,b"), owned(&["a=1", "b"]));
        assert_eq!(fields("\"a,1\",\"say \"\"x\"\"\""), owned(&["a,1", "say \"x\""]));
        assert!(fields("a\"b").is_err_and(|error| error.to_string().contains("column 2")));
        assert_eq!(pair("RO"), ("ro".to_owned(), ""));
    }
}
