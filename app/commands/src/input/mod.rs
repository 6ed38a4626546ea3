//! Reads what must not be on a command line: values, keys, tokens and passphrases. They come from files, standard input
//! or a prompt.

pub mod config_data;
pub mod extract_key;
pub mod password_prompt;
pub mod secret_value;
pub mod text_file;
