//! Recognizes secrets that stand for an environment variable of a named environment. For example, the secret
//! `prod.DB_URL` with the label `env=prod` is the variable `DB_URL` of the environment `prod`.

use wardroom_api::v1::Secret;

/// The label with the name of the environment that a secret belongs to.
pub const LABEL: &str = "env";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Variable<'a> {
    pub environment: &'a str,
    pub name: &'a str,
}

/// Returns the variable that the secret stands for, if it has the environment label and is named `ENVIRONMENT.NAME`.
pub fn variable(secret: &Secret) -> Option<Variable<'_>> {
    let environment = secret.labels.get(LABEL)?;
    let name = secret.name.strip_prefix(environment.as_str())?.strip_prefix('.')?;
    Some(Variable { environment, name })
}
