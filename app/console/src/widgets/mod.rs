//! Provides the text, canvas and tables that screens are drawn with.

pub mod boxes;
pub mod canvas;
pub mod names;
pub mod safe_text;
pub mod table;
pub mod text;

pub use boxes::Border;
pub use canvas::{Canvas, below, to_u16, wrap};
pub use safe_text::SafeText;
pub use table::Column;
pub use text::{
    Text, accent, bad, bar, dim, good, heading, key, line, plain, span, sparkline, strong, styled, warning,
};
