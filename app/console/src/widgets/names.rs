//! Shortens names that have a beginning or an end in common, such as `prod_ident_0006_token` and
//! `prod_ident_0014_token`.

use crate::theme::sign;

/// The length in bytes of the beginning that all names have in common, up to a separator.
pub fn common_start<'a>(names: impl IntoIterator<Item = &'a str>) -> usize {
    let mut names = names.into_iter();
    let Some(first) = names.next() else { return 0 };
    let mut common = first;
    for name in names {
        let same = common.char_indices().zip(name.chars()).find(|((_, a), b)| a != b).map(|((at, _), _)| at);
        common = &common[..same.unwrap_or(common.len().min(name.len()))];
    }
    if common.len() == first.len() {
        // One name, or equal names: nothing can be left out.
        return 0;
    }
    let end = common.char_indices().rfind(|(_, character)| !character.is_alphanumeric());
    end.map_or(0, |(at, separator)| at + separator.len_utf8())
}

/// Returns the names without their common beginning and end, and that common part, such as `prod_ident_…_token`.
pub fn without_common(names: &[&str]) -> (String, Vec<String>) {
    let start = common_start(names.iter().copied());
    let rests: Vec<String> = names.iter().map(|name| name[start..].chars().rev().collect()).collect();
    let end = common_start(rests.iter().map(String::as_str));
    let parts: Vec<String> = rests.iter().map(|rest| rest[end..].chars().rev().collect()).collect();
    let ending: String = rests.first().map_or("", |rest| &rest[..end]).chars().rev().collect();
    let beginning = names.first().map_or("", |name| &name[..start]);
    let common = if start + end == 0 { String::new() } else { format!("{beginning}{}{ending}", sign::MORE) };
    (common, parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_only_what_differs() {
        let short = |names: &[&str]| {
            let (common, parts) = without_common(names);
            (common, parts.join(" "))
        };
        let is = |common: &str, parts: &str| (common.to_owned(), parts.to_owned());
        let names = ["prod_ident_0006_token", "prod_ident_0014_token"];
        assert_eq!(short(&names), is("prod_ident_…_token", "0006 0014"));
        assert_eq!(short(&["db_password", "smtp_key"]), is("", "db_password smtp_key"));
        assert_eq!(short(&["tls", "tls_key"]), is("", "tls tls_key"), "no name becomes empty");
        assert_eq!(short(&["a_tls_cert", "a_tls_key"]), is("a_tls_…", "cert key"));
        assert_eq!(short(&["db_password"]), is("", "db_password"));
        assert_eq!(short(&[]), is("", ""));
    }
}
