//! Binds the keys of the overview, Raft, keys, people, nodes and the audit records.

use super::{ENTER, NO_KEY};
use crate::input::{Code, char_key, ctrl, key};
use crate::keymap::{Action, Binding, BindingScope};
use crate::model::ListId;
use crate::operations::OperationId;

const OPENED: BindingScope = BindingScope::Lists(&[ListId::Nodes, ListId::Keys]);
const HOME: BindingScope = BindingScope::Lists(&[ListId::Attention]);
const OVERVIEW: BindingScope = BindingScope::Lists(&[ListId::Attention, ListId::Memory]);
const RAFT: BindingScope = BindingScope::Lists(&[ListId::Managers]);
const ACROSS: BindingScope = BindingScope::Lists(&[ListId::Managers, ListId::RotationTasks]);
const KEYS: BindingScope = BindingScope::Lists(&[ListId::Keys, ListId::KeyChanges]);
const ROOTS: BindingScope = BindingScope::Lists(&[ListId::Keys, ListId::KeyChanges, ListId::Certificates]);
const TOKENS: BindingScope = BindingScope::Lists(&[ListId::Tokens]);
const WITH_TOKENS: BindingScope =
    BindingScope::Lists(&[ListId::Nodes, ListId::Keys, ListId::KeyChanges, ListId::Joined]);
const PEOPLE: BindingScope = BindingScope::Lists(&[ListId::People]);
const TEAMS: BindingScope = BindingScope::Lists(&[ListId::Teams]);
const OPERATORS: BindingScope = BindingScope::Lists(&[ListId::People, ListId::Certificates]);
const NODES: BindingScope = BindingScope::Lists(&[ListId::Nodes]);
const ANY_NODE: BindingScope = BindingScope::Lists(&[ListId::Nodes, ListId::NodeFiles, ListId::NodeTasks]);
const FAULTY: BindingScope = BindingScope::Lists(&[
    ListId::Attention,
    ListId::Memory,
    ListId::Services,
    ListId::Managers,
    ListId::Nodes,
    ListId::NodeFiles,
    ListId::NodeTasks,
]);
const AUDIT: BindingScope = BindingScope::Lists(&[ListId::Audit]);

pub static BINDINGS: &[Binding] = &[
    Binding::new("open", ENTER, Action::Open, OPENED).bar("open").help("the screen of the selected row"),
    // the overview and Raft
    Binding::new("try-demo", &[char_key('T')], Action::Start("demo"), OVERVIEW)
        .bar("try the demo")
        .help("a temporary cluster with samples"),
    Binding::new("lessons", &[char_key('L')], Action::Start("learn"), OVERVIEW)
        .bar("lessons")
        .help("thirteen lessons on a temporary cluster"),
    Binding::new("remedy", &[char_key('f')], Action::Remedy, HOME)
        .writing()
        .bar("remedy")
        .help("the page or screen of the command that helps"),
    Binding::change("new", &[char_key('n')], OperationId::CreateSecret, HOME).bar("new").help("a new secret"),
    Binding::change("backup", NO_KEY, OperationId::BackUp, HOME)
        .menu("back up")
        .help("save the cluster in an encrypted file"),
    Binding::change("step-down", NO_KEY, OperationId::StepDown, RAFT)
        .menu("step down")
        .help("let the selected manager lead, or the best one"),
    Binding::new("right", &[key(Code::Right)], Action::Down, ACROSS).help("next one"),
    Binding::new("left", &[key(Code::Left)], Action::Up, ACROSS).help("previous one"),
    // keys
    Binding::change("unlock-key", &[char_key('r')], OperationId::RotateUnlockKey, KEYS)
        .bar("rotate")
        .help("the selected disk key or secret; else the unlock key"),
    Binding::new("show-unlock-key", NO_KEY, Action::ShowUnlockKey, KEYS)
        .menu("show the unlock key")
        .help("for 30 seconds"),
    Binding::change("autolock", NO_KEY, OperationId::ToggleAutolock, KEYS)
        .menu("autolock")
        .help("require the unlock key at every start, or not"),
    Binding::change("lock", NO_KEY, OperationId::Lock, KEYS)
        .menu("lock")
        .help("lock the managers on the connected machine"),
    Binding::change("disk-keys", NO_KEY, OperationId::RotateDiskKeys, KEYS)
        .menu("new disk keys")
        .help("every manager encrypts its disk with a new key"),
    Binding::change("root", NO_KEY, OperationId::RotateRoot, ROOTS)
        .menu("new root")
        .help("a new root certificate; nobody is disconnected"),
    Binding::new("open", ENTER, Action::ShowToken, TOKENS).bar("show the token").help("for 30 seconds"),
    Binding::change("new", &[char_key('r'), char_key('n')], OperationId::RotateJoinToken, TOKENS)
        .bar("rotate")
        .help("a new token; the old one is refused at once"),
    // people
    Binding::change("new", &[char_key('n')], OperationId::AddOperator, PEOPLE)
        .bar("new")
        .help("a person, or a CI runner"),
    Binding::change("edit", &[char_key('e')], OperationId::EditOperator, PEOPLE)
        .bar("edit")
        .help("the role and the team"),
    Binding::change("renew", &[char_key('r')], OperationId::RenewOperator, OPERATORS)
        .bar("renew")
        .help("a new certificate or token; the old one ends"),
    Binding::new("open", ENTER, Action::Open, TEAMS).bar("its members").help("move or remove them there"),
    Binding::change("new", &[char_key('n')], OperationId::CreateTeam, TEAMS).bar("new").help("a team, from patterns"),
    Binding::change("add-member", &[char_key('a')], OperationId::AddMember, TEAMS)
        .bar("add a member")
        .help("limit a person or runner to this team"),
    Binding::change("edit", &[char_key('e')], OperationId::EditTeam, TEAMS).bar("edit").help("the names that it owns"),
    Binding::change("own-node", NO_KEY, OperationId::GiveNodeToTeam, TEAMS)
        .menu("give it a node")
        .help("a drained worker, where members may run anything"),
    Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveTeam, TEAMS)
        .bar("remove")
        .help("a team without members"),
    Binding::new("who-can-read", NO_KEY, Action::WhoCanRead, BindingScope::Lists(&[ListId::Secrets, ListId::Versions]))
        .menu("who can read it")
        .help("people and runners, through services too"),
    Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveOperator, OPERATORS)
        .bar("remove")
        .help("refuse this operator from now on"),
    // nodes
    Binding::new("join", &[char_key('n')], Action::Join, NODES).writing().bar("new").help("how a machine joins"),
    Binding::change("labels", &[char_key('e')], OperationId::EditLabels, NODES)
        .bar("edit")
        .help("the labels that constraints use"),
    Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveNode, NODES)
        .bar("remove")
        .help("remove it; it has to join again to come back"),
    Binding::change("availability", NO_KEY, OperationId::SetAvailability, ANY_NODE)
        .menu("drain")
        .help("or pause it, or let it take tasks again"),
    Binding::change("role", NO_KEY, OperationId::PromoteOrDemoteNode, ANY_NODE)
        .menu("promote or demote")
        .help("make it a manager, or a worker"),
    Binding::new("tokens", NO_KEY, Action::ShowToken, WITH_TOKENS)
        .menu("show a join token")
        .help("it lets machines join"),
    Binding::change("fault", &[char_key('D')], OperationId::CauseFault, FAULTY)
        .bar("break a node")
        .help("only in a demo: stop, freeze or cut off a node"),
    // audit records
    Binding::new("filter", &[char_key('/')], Action::Filter, AUDIT)
        .bar("who=ben since=2d")
        .help("also object=NAME, yesterday, refused, or words"),
    Binding::new("refused", &[char_key('n')], Action::NextRefused, AUDIT)
        .bar("next refusal")
        .help("the next older record of a refused call"),
    Binding::new("left", &[key(Code::Left)], Action::Left, AUDIT).help("the day before"),
    Binding::new("right", &[key(Code::Right)], Action::Right, AUDIT).help("the day after"),
];
