//! Says why the value of an option cannot be parsed. clap puts the option and the value before these texts.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    #[error("expected table, json, jsonl or a template such as '{{{{.Name}}}}'")]
    Format,
    #[error("expected restart or signal:HUP")]
    OnChange,
    #[error("invalid number of lines {0:?}: expected a number or all")]
    Tail(String),
    #[error("unknown value")]
    UnknownChoice,
}
