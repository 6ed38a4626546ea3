//! Decides whether the claims of a CI identity keep the jobs of strangers out.
//!
//! All projects of a CI system share its issuer, and a job chooses its audience, its branch and its environment. Only a
//! claim with the owner or the project tells the jobs of one user from those of another.

use crate::v1::JobIdentity;

/// The CI systems on which everybody can run a job.
const PUBLIC_ISSUERS: [&str; 2] = ["https://token.actions.githubusercontent.com", "https://gitlab.com"];
/// Claims of GitHub and GitLab whose whole value is an owner or a project.
const OWNERS: [&str; 7] = [
    "repository_owner",
    "repository_owner_id",
    "repository_id",
    "enterprise",
    "enterprise_id",
    "namespace_id",
    "project_id",
];
/// Their claims that begin with `OWNER/`. `repo` is the name of `repository` inside `sub`.
const PATHS: [&str; 5] = ["repository", "repo", "workflow_ref", "project_path", "namespace_path"];
/// The beginnings of their other claims, and of those that every token has. A stranger's job can have the same values.
const NOT_OWNERS: [&str; 17] = [
    "ref",
    "base_ref",
    "head_ref",
    "environment",
    "deployment_tier",
    "event_name",
    "pipeline_source",
    "workflow",
    "job_workflow",
    "ci_config",
    "runner_environment",
    "repository_visibility",
    "project_visibility",
    "user_access_level",
    "sha",
    "iss",
    "aud",
];

impl JobIdentity {
    /// Whether the issuer is GitHub or gitlab.com, however its address is written.
    fn is_like_public(&self) -> bool {
        PUBLIC_ISSUERS.iter().any(|public| self.issuer.trim_end_matches('/').eq_ignore_ascii_case(public))
    }

    /// Whether the issuer is exactly the address that GitHub or gitlab.com writes into its tokens.
    pub fn is_public(&self) -> bool {
        PUBLIC_ISSUERS.contains(&self.issuer.as_str())
    }

    /// Whether a claim fixes the owner or the project. Other CI systems have claims that are not known here. For them,
    /// every such claim counts that has more than `*`.
    pub fn pins_owner(&self) -> bool {
        let pins = |(name, pattern): (&String, &String)| {
            pins_owner(name, pattern).unwrap_or_else(|| !self.is_like_public() && !pattern.trim_matches('*').is_empty())
        };
        self.claims.iter().any(pins)
    }

    /// Whether `ref` has a short name, as in GitLab, that a tag can have as well as a branch.
    pub fn takes_tag_for_branch(&self) -> bool {
        let is_short = |name: &String| !name.starts_with("refs/") && !name.starts_with('*');
        self.claims.get("ref").is_some_and(is_short)
            && !["ref_type", "ref_path"].iter().any(|claim| self.claims.contains_key(*claim))
    }
}

/// `None` for a claim that neither GitHub nor GitLab has.
fn pins_owner(name: &str, pattern: &str) -> Option<bool> {
    if name == "sub" {
        // `repo:org/app:ref:refs/heads/main`. Only its first part is sure not to be the name of a branch.
        let mut parts = pattern.split(':');
        let first = parts.next()?;
        let value = parts.next();
        return if first.starts_with('*') { Some(false) } else { pins_owner_by_name(first, value.unwrap_or("*")) };
    }
    pins_owner_by_name(name, pattern)
}

fn pins_owner_by_name(name: &str, pattern: &str) -> Option<bool> {
    let fixed = pattern.split('*').next().unwrap_or_default();
    let is_whole = fixed == pattern;
    if OWNERS.contains(&name) {
        Some(is_whole)
    } else if PATHS.contains(&name) {
        // GitHub writes the owner of a newer repository as `NAME@ID`.
        Some(is_whole || fixed.contains(['/', '@']))
    } else {
        NOT_OWNERS
            .iter()
            .any(|other| name.split('_').take(other.split('_').count()).eq(other.split('_')))
            .then_some(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(issuer: &str, claims: &str) -> JobIdentity {
        let claims = claims.split(' ').filter_map(|claim| claim.split_once('='));
        let claims = claims.map(|(name, pattern)| (name.to_owned(), pattern.to_owned())).collect();
        JobIdentity { issuer: issuer.into(), audience: "wardroom".into(), claims }
    }

    #[test]
    fn a_claim_has_to_fix_the_owner_or_the_project() {
        // The claims, and whether they are enough for a public issuer and for another one.
        for (claims, public, other) in [
            ("repository=org/app ref=refs/heads/main", true, true),
            ("repository=org/*", true, true),
            ("repository_owner_id=7", true, true),
            ("project_path=org/team/*", true, true),
            ("namespace_path=org", true, true),
            ("sub=repo:org/app:*", true, true),
            ("sub=repo:org@*/app@*:*", true, true),
            ("sub=repo:org/*:ref:refs/heads/main", true, true),
            ("sub=project_path:org/app:ref_type:branch:ref:main", true, true),
            ("sub=repository_owner:org:*", true, true),
            ("ref=refs/heads/main", false, false),
            ("ref_path=refs/heads/main ref_protected=true environment=prod", false, false),
            ("repository=org*", false, false),
            ("repository=*/app", false, false),
            ("repository_owner=org*", false, false),
            ("sub=*:ref:refs/heads/main", false, false),
            ("sub=*repo:org/app:*", false, false),
            ("sub=repo:*:ref:refs/heads/main", false, false),
            ("sub=repo:org*", false, false),
            ("job_workflow_ref=org/shared/.github/workflows/a.yml@refs/heads/main", false, false),
            ("team=*", false, false),
            ("groups_direct=org/team", false, true),
            ("sub=system:serviceaccount:ci:deploy", false, true),
        ] {
            assert_eq!(identity("https://gitlab.com", claims).pins_owner(), public, "{claims}");
            assert_eq!(identity("https://GitLab.com/", claims).pins_owner(), public, "{claims}");
            assert_eq!(identity("https://ci.example", claims).pins_owner(), other, "{claims}");
        }
    }

    #[test]
    fn a_short_ref_alone_is_also_a_tag() {
        for (claims, expected) in
            [("ref=main", true), ("ref=main ref_type=branch", false), ("ref=refs/heads/main", false), ("a=b", false)]
        {
            assert_eq!(identity("https://gitlab.com", claims).takes_tag_for_branch(), expected, "{claims}");
        }
    }
}
