//! Parses the arguments of `service scale`, and applies them to a spec.

use wardroom_api::v1;
use wardroom_report::Report;

/// Parses an argument such as `web=5` into the service and its number of replicas.
pub fn parse_scale(text: &str) -> Result<(&str, u32), Report> {
    let Some((reference, number)) = text.rsplit_once('=') else {
        return Err(invalid_scale(text, "the number after = is missing"));
    };
    if reference.is_empty() {
        return Err(invalid_scale(text, "the service before = is missing"));
    }
    let replicas = number.parse().map_err(|_| invalid_scale(text, "the number of replicas is invalid"))?;
    Ok((reference, replicas))
}

fn invalid_scale(text: &str, reason: &str) -> Report {
    Report::usage(format!("invalid scale specifier '{text}': {reason}")).hint("use SERVICE=REPLICAS, e.g. web=5")
}

pub fn with_replicas(spec: &v1::ServiceSpec, replicas: u32) -> Result<v1::ServiceSpec, Report> {
    if spec.global {
        return Err(Report::usage(format!("{}: scale can only be used with replicated mode", spec.name))
            .hint("a global service has one task on every node that its constraints allow"));
    }
    Ok(v1::ServiceSpec { replicas, ..spec.clone() })
}

#[cfg(test)]
mod tests {
    use wardroom_report::Exit;

    use super::*;

    #[test]
    fn scale_arguments_are_parsed_or_refused() {
        assert_eq!(parse_scale("web=5").unwrap(), ("web", 5));
        for wrong in ["web", "=5", "web=", "web=x", "web=-1", "web=99999999999"] {
            let report = parse_scale(wrong).unwrap_err();
            assert_eq!(report.exit, Exit::Usage);
            assert!(report.message.starts_with("invalid scale specifier"), "{}", report.message);
        }
    }

    #[test]
    fn a_global_service_cannot_be_scaled() {
        let global = v1::ServiceSpec { global: true, ..v1::ServiceSpec::default() };
        assert_eq!(with_replicas(&global, 3).unwrap_err().exit, Exit::Usage);
        assert_eq!(with_replicas(&v1::ServiceSpec::default(), 3).unwrap().replicas, 3);
    }
}
