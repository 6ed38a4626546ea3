//! Binds the keys of secrets, configs, environments, sources, rotations and leaks.

use super::{ENTER, NO_KEY};
use crate::input::{Code, char_key, ctrl, key};
use crate::keymap::{Action, Binding, BindingScope};
use crate::model::ListId;
use crate::operations::OperationId;

const OPENED: BindingScope = BindingScope::Lists(&[
    ListId::Secrets,
    ListId::Memory,
    ListId::Configs,
    ListId::Due,
    ListId::Rotations,
    ListId::RotationTasks,
]);
const SECRETS: BindingScope = BindingScope::Lists(&[ListId::Secrets, ListId::Memory]);
const CONFIGS: BindingScope = BindingScope::Lists(&[ListId::Configs]);
const VERSIONS: BindingScope = BindingScope::Lists(&[ListId::Versions]);
const READERS: BindingScope = BindingScope::Lists(&[ListId::Readers]);
const ANY_SECRET: BindingScope =
    BindingScope::Lists(&[ListId::Secrets, ListId::Memory, ListId::Versions, ListId::Readers]);
const WITH_VERSIONS: BindingScope =
    BindingScope::Lists(&[ListId::Secrets, ListId::Memory, ListId::Configs, ListId::Versions, ListId::Readers]);
const ROTATIONS: BindingScope = BindingScope::Lists(&[ListId::Rotations, ListId::RotationTasks]);
const STEERED: BindingScope =
    BindingScope::Lists(&[ListId::Rotations, ListId::RotationTasks, ListId::Versions, ListId::Readers]);
const STEERED_SECRET: BindingScope = BindingScope::Lists(&[ListId::Versions, ListId::Readers]);
const VARIABLES: BindingScope = BindingScope::Lists(&[ListId::Variables]);
const SOURCES: BindingScope = BindingScope::Lists(&[ListId::Sources]);
const LEAK: BindingScope = BindingScope::Lists(&[ListId::LeakSteps, ListId::LeakHolders]);
const DUE: BindingScope = BindingScope::Lists(&[ListId::Due]);

pub static BINDINGS: &[Binding] = &[
    Binding::new("open", ENTER, Action::Open, OPENED).bar("open").help("the screen of the selected row"),
    // secrets and configs
    Binding::change("new", &[char_key('n')], OperationId::CreateSecret, SECRETS).bar("new").help("a new secret"),
    Binding::change("new", &[char_key('n')], OperationId::CreateConfig, CONFIGS)
        .bar("new")
        .help("a new config, from a file"),
    Binding::new("edit", &[char_key('e')], Action::EditSecret, CONFIGS)
        .writing()
        .bar("edit")
        .help("its text, in your $EDITOR"),
    Binding::change("rotate", &[char_key('r')], OperationId::RotateSecret, ANY_SECRET)
        .bar("rotate")
        .help("a new value under the same name"),
    Binding::change("rotate", &[char_key('r')], OperationId::RotateSecret, CONFIGS)
        .menu("rotate")
        .help("a new text from a file"),
    Binding::change("grant", &[char_key('a')], OperationId::GrantSecret, WITH_VERSIONS)
        .bar("access")
        .help("let a service read it"),
    Binding::change("roll-back", &[char_key('b')], OperationId::RollBackSecret, WITH_VERSIONS)
        .bar("roll back")
        .help("make an earlier value current again"),
    Binding::change("revoke", &[char_key('x'), ctrl('d')], OperationId::RevokeSecret, SECRETS)
        .bar("revoke")
        .help("destroy one version, or the whole secret"),
    Binding::change("revoke", &[char_key('x')], OperationId::RevokeSecret, VERSIONS)
        .bar("revoke")
        .help("destroy this version, or the whole secret"),
    Binding::change("withdraw", &[char_key('x')], OperationId::WithdrawSecret, READERS)
        .bar("remove access")
        .help("stop this service from reading it"),
    Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveSecret, CONFIGS)
        .bar("remove")
        .help("remove a config that no service uses"),
    Binding::new("edit", &[char_key('e')], Action::EditSecret, ANY_SECRET)
        .writing()
        .menu("edit")
        .help("its settings and labels; a config's text"),
    Binding::new("leak", NO_KEY, Action::Leak, ANY_SECRET)
        .menu("it leaked")
        .help("who had this value, and how to close the leak"),
    Binding::new("find-leak", NO_KEY, Action::Change(OperationId::FindLeak), SECRETS)
        .menu("find a leaked value")
        .help("paste a text; the managers name its secret"),
    Binding::change("prune", NO_KEY, OperationId::PruneSecret, SECRETS)
        .menu("prune")
        .help("destroy old versions that no task uses"),
    Binding::change("write-off", NO_KEY, OperationId::WriteOffCopies, ANY_SECRET)
        .menu("write off")
        .help("stop reporting copies that nobody can erase"),
    Binding::change("remove", NO_KEY, OperationId::RemoveSecret, SECRETS)
        .menu("remove")
        .help("remove a secret that no service uses"),
    Binding::new("used-by", &[char_key('u')], Action::UsedBy, WITH_VERSIONS)
        .menu("used by")
        .help("the services that may read it"),
    // rotations
    Binding::change("hold", &[char_key('p')], OperationId::PauseOrResumeRotation, STEERED)
        .bar("pause")
        .help("pause or resume the rotation"),
    Binding::change("call-off", &[char_key('b'), char_key('x'), ctrl('d')], OperationId::CancelRotation, ROTATIONS)
        .bar("roll back")
        .help("cancel it: every task returns to the old value"),
    Binding::change("call-off", &[ctrl('d')], OperationId::CancelRotation, STEERED_SECRET).help("cancel its rotation"),
    // environments and sources
    Binding::new("right", &[key(Code::Right)], Action::Right, VARIABLES).bar("environment").help("the next one"),
    Binding::new("open", ENTER, Action::Open, VARIABLES).bar("open").help("the secret of the selected cell"),
    Binding::change("rotate", &[char_key('r')], OperationId::RotateSecret, VARIABLES)
        .bar("rotate")
        .help("a new value in this environment only"),
    Binding::new("remedy", &[char_key('f')], Action::Remedy, VARIABLES)
        .writing()
        .bar("remedy")
        .help("give the missing variable a value"),
    Binding::new("edit", &[char_key('e')], Action::EditSecret, VARIABLES)
        .writing()
        .menu("edit")
        .help("its settings and labels"),
    Binding::change("import", &[char_key('i'), char_key('n')], OperationId::ImportEnvironment, VARIABLES)
        .bar("import")
        .help("a .env file, as an environment"),
    Binding::new("open", ENTER, Action::Open, SOURCES).bar("its secrets").help("the secrets that follow it"),
    Binding::change("new", &[char_key('n')], OperationId::AddSource, SOURCES).bar("new").help("a new source"),
    Binding::new("test", &[char_key('t')], Action::Test, SOURCES).bar("test").help("have a manager try its login now"),
    Binding::change("import", &[char_key('i')], OperationId::ImportFromSource, SOURCES)
        .bar("import")
        .help("a secret for each value below a path"),
    Binding::change("edit", &[char_key('e')], OperationId::ReplaceLogin, SOURCES)
        .bar("edit")
        .help("a new login or address"),
    Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveSource, SOURCES)
        .bar("remove")
        .help("remove a source that no secret follows"),
    // what is due, and leaks
    Binding::new("remedy", &[char_key('r'), char_key('f')], Action::Remedy, DUE)
        .writing()
        .bar("renew")
        .help("a new value, certificate, token or backup"),
    Binding::new("remedy", &[char_key('f')], Action::Remedy, LEAK)
        .writing()
        .bar("remedy")
        .help("the page of the next command that helps"),
    Binding::new("save-report", &[char_key('S')], Action::Change(OperationId::SaveLeakReport), LEAK)
        .bar("save the report")
        .help("write it as a Markdown file, for the ticket"),
];
