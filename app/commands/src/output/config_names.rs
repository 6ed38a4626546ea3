//! Rewords messages about configs. The managers store a config as a secret whose name starts with `config/`.

/// Replaces phrases such as `secret config/app` with `config app`.
///
/// The managers store the config `app` as a secret named `config/app`, and their messages refer to it that way. The
/// messages arrive over the API as finished sentences, so this function has to edit their text.
pub fn with_config_names(text: &str) -> String {
    text.replace("secret config/", "config ")
        .replace("secret 'config/", "config '")
        .replace("secret not found: config/", "config not found: ")
        .replace(" of config/", " of config ")
}
