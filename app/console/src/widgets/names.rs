//! Shortens names that have a beginning in common, such as `prod_ident_0006_token` and
//! `prod_ident_0014_token`.

use super::SafeText;
use crate::theme::symbol;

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
        text = SafeText::from(format!("{}{rest}", symbol::MORE));
    }
    text.cut_middle(width)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_loses_its_first_words() {
        let short = |name, width| shortened(name, width).as_str().to_owned();
        assert_eq!(short("shop_cart_worker.12", 19), "shop_cart_worker.12");
        assert_eq!(short("shop_cart_worker.12", 18), "…cart_worker.12");
        assert_eq!(short("shop_cart_worker.12", 10), "…worker.12");
        assert!(short("shop_cart_worker.12", 8).ends_with(".12"));
    }
}
