//! Decides whether a runner's rules for CI jobs are strict enough to keep out the jobs of strangers.
//!
//! A CI job proves its identity with a token that contains claims, such as its repository and branch. All projects on a
//! CI system get their tokens from the same issuer, and anybody can choose the audience, branch and environment of
//! their own jobs. So a runner is only safe if it requires a claim that names the owner or the project.

use crate::v1::JobIdentity;

/// The issuers of the CI systems on which anybody can run a job.
const PUBLIC_ISSUERS: [&str; 2] = ["https://token.actions.githubusercontent.com", "https://gitlab.com"];
/// The claims of GitHub and GitLab whose whole value identifies an owner or a project.
const OWNER_CLAIMS: [&str; 7] = [
    "repository_owner",
    "repository_owner_id",
    "repository_id",
    "enterprise",
    "enterprise_id",
    "namespace_id",
    "project_id",
];
/// The claims of GitHub and GitLab whose value begins with `OWNER/`. Inside `sub`, `repository` is called `repo`.
const PATH_CLAIMS: [&str; 5] = ["repository", "repo", "workflow_ref", "project_path", "namespace_path"];
/// The claims of GitHub and GitLab that say nothing about the owner, because anybody's job can have the same values.
/// Each entry also covers longer names: `ref` covers `ref_type`.
const NON_OWNER_CLAIMS: [&str; 17] = [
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
    /// Returns whether the issuer is GitHub or gitlab.com, ignoring case and trailing slashes.
    fn is_github_or_gitlab_com(&self) -> bool {
        let issuer = self.issuer.trim_end_matches('/');
        PUBLIC_ISSUERS.iter().any(|public_issuer| issuer.eq_ignore_ascii_case(public_issuer))
    }

    /// Returns whether the issuer is exactly the address that GitHub or gitlab.com writes into its tokens.
    pub fn has_public_issuer(&self) -> bool {
        PUBLIC_ISSUERS.contains(&self.issuer.as_str())
    }

    /// Returns whether at least one required claim restricts the identity to the jobs of one owner or project.
    pub fn pins_owner(&self) -> bool {
        self.claims.iter().any(|(name, pattern)| match claim_effect(name, pattern) {
            ClaimEffect::PinsOwner => true,
            ClaimEffect::AllowsAnyOwner => false,
            // Other CI systems have their own claims. Trust such a claim unless its pattern matches everything.
            ClaimEffect::Unknown => !self.is_github_or_gitlab_com() && !pattern.trim_matches('*').is_empty(),
        })
    }

    /// Returns whether a job for a git tag could pass a check that was meant for a branch of the same name.
    ///
    /// That happens if the required `ref` claim is a short name such as `main`, as GitLab uses, and no other required
    /// claim distinguishes branches from tags.
    pub fn accepts_tag_as_branch(&self) -> bool {
        let Some(ref_pattern) = self.claims.get("ref") else { return false };
        let is_short_name = !ref_pattern.starts_with("refs/") && !ref_pattern.starts_with('*');
        let checks_ref_type = self.claims.contains_key("ref_type") || self.claims.contains_key("ref_path");
        is_short_name && !checks_ref_type
    }
}

/// Whether a required claim restricts an identity to the jobs of one owner or project.
enum ClaimEffect {
    PinsOwner,
    AllowsAnyOwner,
    /// Neither GitHub nor GitLab has this claim.
    Unknown,
}

/// Determines whether only the jobs of one owner or project can have a claim `name` that matches `pattern`.
fn claim_effect(name: &str, pattern: &str) -> ClaimEffect {
    if name != "sub" {
        return simple_claim_effect(name, pattern);
    }
    // The `sub` claim is a list of names and values, such as `repo:org/app:ref:refs/heads/main`. We trust only the
    // first pair. A later part of the pattern could be matched by a branch name, which anybody can choose.
    let mut parts = pattern.split(':');
    let first_name = parts.next().unwrap_or_default();
    // A pattern without a value names no owner, so treat it like a wildcard.
    let first_value = parts.next().unwrap_or("*");
    if first_name.starts_with('*') { ClaimEffect::AllowsAnyOwner } else { simple_claim_effect(first_name, first_value) }
}

/// Determines whether only the jobs of one owner or project can have a claim `name` that matches `pattern`. This is for
/// claims with a single value, so not for `sub`.
fn simple_claim_effect(name: &str, pattern: &str) -> ClaimEffect {
    let before_wildcard = pattern.split('*').next().unwrap_or_default();
    let is_exact = !pattern.contains('*');
    let pins_owner = if OWNER_CLAIMS.contains(&name) {
        is_exact
    } else if PATH_CLAIMS.contains(&name) {
        // The owner's whole name must come before the first wildcard. The name ends at a slash, or at the `@` of
        // `NAME@ID`, which GitHub uses for newer repositories.
        is_exact || before_wildcard.contains(['/', '@'])
    } else if NON_OWNER_CLAIMS.iter().any(|claim| is_or_starts_with_claim(name, claim)) {
        false
    } else {
        return ClaimEffect::Unknown;
    };
    if pins_owner { ClaimEffect::PinsOwner } else { ClaimEffect::AllowsAnyOwner }
}

/// Returns whether `name` is `claim`, or begins with `claim` and an underscore.
fn is_or_starts_with_claim(name: &str, claim: &str) -> bool {
    name.strip_prefix(claim).is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('_'))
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
            assert_eq!(identity("https://gitlab.com", claims).accepts_tag_as_branch(), expected, "{claims}");
        }
    }
}
