//! Pins the images of a stack's services to digests, and reads the credentials for their registries.

use std::collections::BTreeMap;

use wardroom_api::v1;
use wardroom_report::Report;
use wardroom_spec::compose::Stack;

use crate::connection::endpoint;
use crate::nouns::service::image;
use crate::session::Session;

/// Pins the image of each service to a digest. An image that several services use is resolved only once.
pub async fn resolve_images(
    stack: &mut Stack,
    existing_services: &[v1::Service],
    with_registry_auth: bool,
    session: &mut Session,
) -> Result<(), Report> {
    let mut resolved_images: BTreeMap<String, String> = BTreeMap::new();
    for service in &mut stack.services {
        let current_image = current_image(existing_services, &service.value.name);
        let Some(run) = &mut service.value.run else { continue };
        let image_in_file = run.image.clone();
        if let Some(resolved_image) = resolved_images.get(&image_in_file) {
            run.image.clone_from(resolved_image);
            continue;
        }
        let credentials = read_credentials(&image_in_file, with_registry_auth)?;
        image::resolve(run, current_image, credentials.as_ref(), session).await;
        resolved_images.insert(image_in_file, run.image.clone());
    }
    Ok(())
}

/// Returns the image of the service with this name, or [`image::NO_CURRENT_IMAGE`] if there is no such service.
fn current_image<'a>(services: &'a [v1::Service], name: &str) -> &'a str {
    for spec in services.iter().filter_map(|service| service.spec.as_ref()) {
        if spec.name == name
            && let Some(run) = &spec.run
        {
            return &run.image;
        }
    }
    image::NO_CURRENT_IMAGE
}

/// Reads the caller's credentials for the registry of the image, if `--with-registry-auth` is set.
pub fn read_credentials(image: &str, with_registry_auth: bool) -> Result<Option<v1::Confidential>, Report> {
    if !with_registry_auth || image.is_empty() {
        return Ok(None);
    }
    image::registry_credentials(image, &endpoint::environment)
}
