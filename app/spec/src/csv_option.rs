//! Splits option values such as `source=a,target=b` as CSV, as Docker does.

/// Why a CSV record is invalid. The messages are those of Go's parser, which Docker uses. Columns count bytes from 1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CsvError {
    #[error("parse error on line 1, column {column}: extraneous or missing \" in quoted-field")]
    UnbalancedQuote { column: usize },
    #[error("parse error on line 1, column {column}: bare \" in non-quoted-field")]
    BareQuote { column: usize },
}

/// Splits one CSV record into fields, with Go's rules: a field may be quoted, and `""` inside quotes is one quote.
pub fn split_fields(record: &str) -> Result<Vec<String>, CsvError> {
    let mut fields = Vec::new();
    let mut remaining = record;
    loop {
        let field_column = record.len() - remaining.len() + 1;
        let (field, after_field) = match remaining.strip_prefix('"') {
            Some(after_quote) => {
                let end_column = record.len() + 1;
                read_quoted_field(after_quote).ok_or(CsvError::UnbalancedQuote { column: end_column })?
            }
            None => read_unquoted_field(remaining, field_column)?,
        };
        fields.push(field);

        if after_field.is_empty() {
            return Ok(fields);
        }
        let Some(after_comma) = after_field.strip_prefix(',') else {
            // Other text follows a closing quote. The error points to that text.
            return Err(CsvError::UnbalancedQuote { column: record.len() - after_field.len() + 1 });
        };
        remaining = after_comma;
    }
}

/// Reads up to the next comma. Returns the field and the text after it. `column` is where `text` starts in the record.
fn read_unquoted_field(text: &str, column: usize) -> Result<(String, &str), CsvError> {
    let end = text.find(',').unwrap_or(text.len());
    let (field, after_field) = text.split_at(end);
    if let Some(quote_index) = field.find('"') {
        return Err(CsvError::BareQuote { column: column + quote_index });
    }
    Ok((field.to_owned(), after_field))
}

/// Reads a field whose opening quote has already been removed. Returns the field and the text after its closing quote,
/// or `None` if the quote is never closed.
fn read_quoted_field(text: &str) -> Option<(String, &str)> {
    let mut field = String::new();
    let mut remaining = text;
    loop {
        let (before_quote, after_quote) = remaining.split_once('"')?;
        field.push_str(before_quote);
        let Some(after_doubled_quote) = after_quote.strip_prefix('"') else {
            return Some((field, after_quote));
        };
        field.push('"');
        remaining = after_doubled_quote;
    }
}

/// Splits `key=value`, and converts the key to lower case. A field without `=` has an empty value.
pub fn split_key_value(field: &str) -> (String, &str) {
    let (key, value) = field.split_once('=').unwrap_or((field, ""));
    (key.trim().to_lowercase(), value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_split_as_in_go() {
        let owned = |texts: &[&str]| Ok(texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>());
        assert_eq!(split_fields("a=1,b"), owned(&["a=1", "b"]));
        assert_eq!(split_fields("\"a,1\",\"say \"\"x\"\"\""), owned(&["a,1", "say \"x\""]));
        assert!(split_fields("a\"b").is_err_and(|error| error.to_string().contains("column 2")));
        assert_eq!(split_key_value("RO"), ("ro".to_owned(), ""));
    }
}
