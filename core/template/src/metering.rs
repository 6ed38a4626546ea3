//! Adds calls to a parsed template that charge its work to a budget, because gotmpl has no hook for that.
//!
//! Each list of nodes begins with a call that charges the steps of those nodes. Each argument and each result of a
//! function passes through a call that charges its bytes. No template can name these functions itself.

use gotmpl::parse::{ActionNode, CommandNode, Expr, ListNode, Node, Number, PipeNode, Pos, SmolStr};
use gotmpl::{Template, TemplateError, Value};

use super::binary::is_binary;
use super::budget::{Budget, size};

const CHARGE_STEPS: &str = "#steps";
const CHARGE_BYTES: &str = "#bytes";
const CHARGE_TEXT: &str = "#text";
const CHARGE_IF_TEXT: &str = "#if text";

/// The steps for entering a list of nodes, and for calling a function.
const CALL_STEPS: usize = 4;
/// Looking up a name takes one more step for each so many bytes.
const NAME_BYTES_PER_STEP: usize = 64;
/// The functions whose result is right for bytes that are not text.
const FOR_BINARY: [&str; 10] =
    ["base64Encode", "eq", "ne", "print", "println", "printf", "shell", "trimSpace", "replaceAll", "indent"];

pub(super) fn with_functions(template: Template, budget: &Budget) -> Template {
    let steps = budget.clone();
    let template = template.func(CHARGE_STEPS, move |args| {
        let count = args.first().and_then(Value::as_int).and_then(|count| usize::try_from(count).ok());
        steps.charge_steps(count.unwrap_or(usize::MAX)).map(|()| Value::Nil)
    });
    [CHARGE_BYTES, CHARGE_TEXT, CHARGE_IF_TEXT].into_iter().fold(template, |template, charge| {
        let budget = budget.clone();
        template.func(charge, move |args| {
            let value = args.first().cloned().unwrap_or(Value::Nil);
            if charge != CHARGE_IF_TEXT || value.as_str().is_some() {
                budget.charge_bytes(size(&value))?;
            }
            if charge != CHARGE_BYTES && value.as_str().is_some_and(is_binary) {
                return Err(not_text());
            }
            Ok(value)
        })
    })
}

pub(super) fn not_text() -> TemplateError {
    TemplateError::Exec(
        "a function needs text, and the value is not UTF-8; insert the value unchanged, or as base64".to_owned(),
    )
}

/// Also charges each list once now, which limits the size of the tree.
pub(super) fn add_charges(list: &mut ListNode, budget: &Budget) -> Result<(), TemplateError> {
    let mut steps = 0;
    for node in &mut list.nodes {
        let own = 1 + match node {
            Node::Action(action) => meter_pipe(&mut action.pipe),
            Node::If(branch) | Node::Range(branch) | Node::With(branch) => {
                add_charges(&mut branch.body, budget)?;
                branch.else_body.iter_mut().try_for_each(|body| add_charges(body, budget))?;
                meter_pipe(&mut branch.pipe)
            }
            Node::Template(call) => name_steps(&call.name) + call.pipe.as_mut().map_or(0, meter_pipe),
            Node::List(inner) => add_charges(inner, budget).map(|()| 0)?,
            Node::Text(_) | Node::Define(_) | Node::Break(_) | Node::Continue(_) => 0,
        };
        budget.charge_steps(own)?;
        steps += own;
    }
    let pos = list.pos;
    let count = Expr::Number(pos, Number::Int(i64::try_from(CALL_STEPS + steps).unwrap_or(i64::MAX)));
    let mut pipe = pipe_of(call(CHARGE_STEPS, pos, Some(count)));
    // An action that sets a variable writes nothing.
    pipe.decl.push(SmolStr::new_static(CHARGE_STEPS));
    list.nodes.insert(0, Node::Action(ActionNode { pos, pipe }));
    Ok(())
}

/// Adds the charges for bytes to a pipeline, and returns its steps.
fn meter_pipe(pipe: &mut PipeNode) -> usize {
    let mut steps = pipe.decl.iter().map(name_steps).sum();
    for mut command in std::mem::take(&mut pipe.commands) {
        steps += command.args.iter_mut().map(meter_expression).sum::<usize>();
        let pos = command.pos;
        // These only ask whether a value is empty, and `and` and `or` return one of their arguments.
        let Some(function) = function(&command).filter(|name| !matches!(name.as_str(), "and" | "or" | "not")) else {
            pipe.commands.push(command);
            continue;
        };
        for (position, argument) in command.args.iter_mut().skip(1).enumerate() {
            let inner = std::mem::replace(argument, Expr::Nil(pos));
            *argument = Expr::Pipe(pos, pipe_of(call(charge_for(&function, position), pos, Some(inner))));
        }
        if !pipe.commands.is_empty() {
            // The piped value is the last argument.
            pipe.commands.push(call(charge_for(&function, command.args.len() - 1), pos, None));
        }
        steps += CALL_STEPS + command.args.len();
        pipe.commands.push(command);
        if function != "index" {
            pipe.commands.push(call(CHARGE_BYTES, pos, None));
        }
    }
    steps
}

fn meter_expression(expression: &mut Expr) -> usize {
    let names = |names: &[SmolStr]| names.iter().map(name_steps).sum::<usize>();
    match expression {
        Expr::Pipe(_, pipe) => 1 + meter_pipe(pipe),
        Expr::Chain(_, inner, fields) => meter_expression(inner) + names(fields),
        Expr::Field(_, fields) => names(fields),
        Expr::Variable(_, name, fields) => name_steps(name) + names(fields),
        Expr::Identifier(_, name) => name_steps(name),
        Expr::Dot(_) | Expr::String(..) | Expr::Number(..) | Expr::Bool(..) | Expr::Nil(_) => 1,
    }
}

fn name_steps(name: &SmolStr) -> usize {
    1 + name.len() / NAME_BYTES_PER_STEP
}

/// The function that a command calls.
fn function(command: &CommandNode) -> Option<SmolStr> {
    let first = match command.args.first()? {
        Expr::Chain(_, inner, _) => inner,
        first => first,
    };
    match first {
        Expr::Identifier(_, name) => Some(name.clone()),
        _ => None,
    }
}

fn charge_for(function: &str, position: usize) -> &'static str {
    match (function, position) {
        // These do not read a whole list or map.
        ("len" | "index", 0) => CHARGE_IF_TEXT,
        _ if FOR_BINARY.contains(&function) => CHARGE_BYTES,
        _ => CHARGE_TEXT,
    }
}

pub(super) fn call(function: &'static str, pos: Pos, arguments: impl IntoIterator<Item = Expr>) -> CommandNode {
    let function = Expr::Identifier(pos, SmolStr::new_static(function));
    CommandNode { pos, args: std::iter::once(function).chain(arguments).collect() }
}

pub(super) fn pipe_of(command: CommandNode) -> PipeNode {
    PipeNode { pos: command.pos, decl: Vec::new(), commands: vec![command], is_assign: false }
}
