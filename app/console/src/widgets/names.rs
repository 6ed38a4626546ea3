//! Shortens names that have a common prefix, such as `prod_ident_0006_token` and `prod_ident_0014_token`.

use super::SafeText;
use crate::theme::symbol;

/// Shortens a name to at most `width` columns. The part before the first `_`, which is usually a stack, is abbreviated
/// first. If that is not enough, leading words are dropped, and then the name is cut in the middle.
pub fn shortened(name: &str, width: usize) -> SafeText {
    /// Three letters and an ellipsis.
    const MIN_STACK_WIDTH: usize = 4;

    if let Some((stack, rest)) = name.split_once('_') {
        let stack_width = width.saturating_sub(SafeText::new(rest).width() + 1);
        if stack_width >= MIN_STACK_WIDTH {
            return SafeText::from(format!("{}_{rest}", SafeText::new(stack).cut(stack_width).as_str()));
        }
    }
    let suffixes = name.match_indices(['_', '-', '/', '.']).map(|(separator, _)| &name[separator + 1..]);
    // A suffix without letters, such as the `1` of the task name `web.1`, would not identify anything.
    let suffixes = suffixes.filter(|suffix| suffix.contains(char::is_alphabetic));
    let mut text = SafeText::new(name);
    for suffix in suffixes {
        if text.width() <= width {
            break;
        }
        text = SafeText::from(format!("{}{suffix}", symbol::MORE));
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
        assert_eq!(short("fraud-detection_api.1", 12), "fraud…_api.1");
        assert_eq!(short("shop_cart_worker.12", 18), "…cart_worker.12");
        assert_eq!(short("shop_cart_worker.12", 10), "…worker.12");
        assert!(short("shop_cart_worker.12", 8).ends_with(".12"));
    }
}
