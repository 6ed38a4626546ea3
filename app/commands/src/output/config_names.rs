//! Calls a config a config, although it is stored as a secret.

/// Replaces secrets by configs in messages, because the managers call both secrets.
pub fn with_config_names(text: &str) -> String {
    text.replace("secret config/", "config ")
        .replace("secret 'config/", "config '")
        .replace("secret not found: config/", "config not found: ")
        .replace(" of config/", " of config ")
}
