//! Gives a config the text from the editor as its next version.

use wardroom_api::ClusterView;
use wardroom_api::v1::{RotateSecretRequest, Secret, Value};
use wardroom_cli::config::{CONFIG, shown};
use wardroom_view::plan_text::Rotated;

use super::{Call, Operation, Page, TrackedChange, words};

/// The text of a config, and the version from which it was made.
#[derive(Debug, PartialEq, Eq)]
pub struct EditedConfig {
    pub id: String,
    pub version: u32,
    pub text: Vec<u8>,
}

pub fn is_config(secret: &Secret) -> bool {
    secret.name.starts_with(CONFIG)
}

pub fn page(edited: &EditedConfig, view: &ClusterView) -> Page {
    let name = view.secrets.get(&edited.id).map_or("NAME", |config| shown(&config.name));
    Page::of_line(words(["config", "rotate", name, "FILE"]))
}

pub fn operation(edited: &EditedConfig, view: &ClusterView) -> Result<Operation, String> {
    let config = view.secrets.get(&edited.id).ok_or("the config was removed meanwhile")?;
    let name = shown(&config.name);
    if config.current != edited.version {
        return Err(format!(
            "{name} was changed meanwhile, so this text is outdated: close it, and edit the config again"
        ));
    }
    if edited.text.is_empty() {
        return Err("the text is empty".to_owned());
    }
    let call = Call::RotateSecret(RotateSecretRequest {
        reference: config.id.clone(),
        value: Some(Value::from_bytes(edited.text.clone())),
        ..RotateSecretRequest::default()
    });
    let follow = TrackedChange::Rotation(config.id.clone());
    let rotated = Some(Rotated { secrets: vec![config.id.clone()], erases_old: false });
    Ok(Operation { rotated, ..Operation::new(format!("Change config {name}"), "change it", call, follow) })
}
