//! Shortens names that have a beginning in common, such as `prod_ident_0006_token` and
//! `prod_ident_0014_token`.

use super::SafeText;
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

/// Returns the name in at most `width` cells. It loses its first words, which others tend to have too.
pub fn shortened(name: &str, width: usize) -> SafeText {
    let rests = name.match_indices(['_', '-', '/', '.']).map(|(at, _)| &name[at + 1..]);
    // A number alone, such as the slot of a task, names nothing.
    let rests = rests.filter(|rest| rest.contains(char::is_alphabetic));
    let mut text = SafeText::new(name);
    for rest in rests {
        if text.width() <= width {
            break;
        }
        text = SafeText::from(format!("{}{rest}", sign::MORE));
    }
    text.cut_middle(width)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_words_are_common() {
        assert_eq!(common_start(["prod_ident_0006_token", "prod_ident_0014_token"]), "prod_ident_".len());
        assert_eq!(common_start(["tls", "tls_key"]), 0, "no name becomes empty");
        assert_eq!(common_start(["db_password"]), 0);
    }

    #[test]
    fn a_long_name_loses_its_first_words() {
        let short = |name, width| shortened(name, width).as_str().to_owned();
        assert_eq!(short("shop_cart_worker.12", 19), "shop_cart_worker.12");
        assert_eq!(short("shop_cart_worker.12", 18), "…cart_worker.12");
        assert_eq!(short("shop_cart_worker.12", 10), "…worker.12");
        assert!(short("shop_cart_worker.12", 8).ends_with(".12"));
    }
}
