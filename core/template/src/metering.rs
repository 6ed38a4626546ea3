//! Rewrites a parsed template so that it counts its own work against a `Budget` while it runs.
//!
//! The template engine, gotmpl, has no hook for that, so calls of counting functions are inserted into the syntax tree.
//! To "charge" something here means to subtract it from the budget.
//!
//! Each list of nodes begins with a call that charges the steps of those nodes. Each argument and each result of a
//! function passes through a call that charges its bytes. The names of the added functions begin with `#`, so no
//! template can call them itself.

use gotmpl::parse::{ActionNode, CommandNode, Expr, ListNode, Node, Number, PipeNode, Pos, SmolStr};
use gotmpl::{Template, TemplateError, Value};

use super::binary::is_binary;
use super::budget::{Budget, value_size};

/// The name of the template function that subtracts a number of steps from the budget.
const CHARGE_STEPS: &str = "#steps";

/// The kinds of calls that we insert into a template to limit its work. Each subtracts the size of a value from the
/// template's budget of bytes, and returns the value.
#[derive(Clone, Copy, PartialEq)]
enum ValueCharge {
    /// Subtracts the value's size from the template's budget, whatever its type.
    AnyValue,
    /// Subtracts the value's size from the template's budget, and fails for a string that holds binary data.
    AnyExceptBinary,
    /// Subtracts the size of a string from the template's budget, and fails if it holds binary data. Values of other
    /// types cost nothing.
    OnlyIfText,
}

impl ValueCharge {
    fn function_name(self) -> &'static str {
        match self {
            Self::AnyValue => "#bytes",
            Self::AnyExceptBinary => "#text",
            Self::OnlyIfText => "#if text",
        }
    }
}

/// How many steps of a template's work limit it costs to call a function, or to enter a block such as a loop's body.
const CALL_STEPS: usize = 4;
/// Looking up a variable, field or other name costs a template one step of its work limit, plus one for every this many
/// bytes of the name.
const NAME_BYTES_PER_STEP: usize = 64;
/// The template functions that may be given a binary value. Inside a template, the bytes of such a value are escaped
/// (see `binary`), which would make other functions, such as `len`, return wrong results.
const BINARY_SAFE_FUNCTIONS: [&str; 10] =
    ["base64Encode", "eq", "ne", "print", "println", "printf", "shell", "trimSpace", "replaceAll", "indent"];

/// Registers the template functions that subtract steps or bytes from `budget`. [`add_charges`] inserts their calls.
pub(super) fn register_charge_functions(mut template: Template, budget: &Budget) -> Template {
    let step_budget = budget.clone();
    template = template.func(CHARGE_STEPS, move |args| charge_steps(&step_budget, args));
    for charge in [ValueCharge::AnyValue, ValueCharge::AnyExceptBinary, ValueCharge::OnlyIfText] {
        let byte_budget = budget.clone();
        template = template.func(charge.function_name(), move |args| charge_value(&byte_budget, charge, args));
    }
    template
}

/// Implements the template function `#steps`: subtracts its argument from the budget's steps. If the argument is not a
/// valid number, all remaining steps are used up.
fn charge_steps(budget: &Budget, args: &[Value]) -> Result<Value, TemplateError> {
    let steps = match args.first().and_then(Value::as_int) {
        Some(steps) => usize::try_from(steps).unwrap_or(usize::MAX),
        None => usize::MAX,
    };
    budget.charge_steps(steps)?;
    Ok(Value::Nil)
}

/// Implements the template function for `charge`: subtracts the size of its argument from the budget, and returns the
/// argument. Fails if the argument is a binary string, unless `charge` is `AnyValue`.
fn charge_value(budget: &Budget, charge: ValueCharge, args: &[Value]) -> Result<Value, TemplateError> {
    let value = args.first().cloned().unwrap_or(Value::Nil);
    let is_free = charge == ValueCharge::OnlyIfText && value.as_str().is_none();
    if !is_free {
        budget.charge_bytes(value_size(&value))?;
    }

    let accepts_binary = charge == ValueCharge::AnyValue;
    if !accepts_binary && value.as_str().is_some_and(is_binary) {
        return Err(not_text_error());
    }
    Ok(value)
}

pub(super) fn not_text_error() -> TemplateError {
    TemplateError::Exec(
        "a function needs text, and the value is not UTF-8; insert the value unchanged, or as base64".to_owned(),
    )
}

/// Rewrites a list of template nodes, and all lists inside it, so that each execution counts against the budget.
///
/// The steps of the nodes are also subtracted once right now, so that a huge template is refused even before it runs.
pub(super) fn add_charges(list: &mut ListNode, budget: &Budget) -> Result<(), TemplateError> {
    let mut list_steps = CALL_STEPS;
    for node in &mut list.nodes {
        let node_steps = 1 + meter_node(node, budget)?;
        budget.charge_steps(node_steps)?;
        list_steps += node_steps;
    }
    list.nodes.insert(0, charge_steps_action(list_steps, list.pos));
    Ok(())
}

/// Inserts calls into one node that subtract its work from the budget when the template runs. Returns how many steps it
/// costs to evaluate the node's pipeline.
///
/// Nested lists, such as the body of a `range`, are not included in that number. Each list counts its own steps every
/// time it is executed.
fn meter_node(node: &mut Node, budget: &Budget) -> Result<usize, TemplateError> {
    match node {
        Node::Action(action) => Ok(meter_pipe(&mut action.pipe)),
        Node::If(branch) | Node::Range(branch) | Node::With(branch) => {
            add_charges(&mut branch.body, budget)?;
            if let Some(else_body) = &mut branch.else_body {
                add_charges(else_body, budget)?;
            }
            Ok(meter_pipe(&mut branch.pipe))
        }
        Node::Template(template_call) => {
            let argument_steps = match &mut template_call.pipe {
                Some(pipe) => meter_pipe(pipe),
                None => 0,
            };
            Ok(name_lookup_steps(&template_call.name) + argument_steps)
        }
        Node::List(list) => {
            add_charges(list, budget)?;
            Ok(0)
        }
        Node::Text(_) | Node::Define(_) | Node::Break(_) | Node::Continue(_) => Ok(0),
    }
}

/// Builds an action that charges this many steps each time it is executed.
fn charge_steps_action(steps: usize, pos: Pos) -> Node {
    let argument = Expr::Number(pos, Number::Int(i64::try_from(steps).unwrap_or(i64::MAX)));
    let mut pipe = pipe_of(function_call(CHARGE_STEPS, pos, [argument]));
    // A template action prints its result, unless it is an assignment. So assign the result to an unused variable.
    pipe.decl.push(SmolStr::new_static(CHARGE_STEPS));
    Node::Action(ActionNode { pos, pipe })
}

/// Inserts calls into a pipeline that subtract the size of its functions' arguments and results from the budget.
/// Returns how many steps it costs to evaluate the pipeline.
fn meter_pipe(pipe: &mut PipeNode) -> usize {
    let mut steps = total_name_lookup_steps(&pipe.decl);
    for mut command in std::mem::take(&mut pipe.commands) {
        steps += command.args.iter_mut().map(meter_expression).sum::<usize>();
        let Some(function) = metered_function(&command) else {
            pipe.commands.push(command);
            continue;
        };
        steps += CALL_STEPS + command.args.len();

        let pos = command.pos;
        charge_arguments(&mut command, &function);
        if !pipe.commands.is_empty() {
            // In `a | f`, the result of `a` becomes the last argument of `f`. Insert a call between the two that
            // charges for that argument too.
            let explicit_argument_count = command.args.len() - 1; // The first element is the function itself.
            let charge = argument_charge(&function, explicit_argument_count);
            pipe.commands.push(function_call(charge.function_name(), pos, []));
        }
        pipe.commands.push(command);
        // The result of `index` is free, because it is only a part of a value that exists already.
        if function != "index" {
            pipe.commands.push(function_call(ValueCharge::AnyValue.function_name(), pos, []));
        }
    }
    steps
}

/// Wraps each argument of a function call in a call that charges its bytes.
fn charge_arguments(command: &mut CommandNode, function: &str) {
    let pos = command.pos;
    // The first element of `args` is the function itself.
    for (position, argument) in command.args.iter_mut().skip(1).enumerate() {
        let original = std::mem::replace(argument, Expr::Nil(pos));
        let charge = function_call(argument_charge(function, position).function_name(), pos, [original]);
        *argument = Expr::Pipe(pos, pipe_of(charge));
    }
}

/// Makes the pipelines inside an expression subtract their work from the template's budget when they run. Returns how
/// many steps of that budget it costs to evaluate the expression.
fn meter_expression(expression: &mut Expr) -> usize {
    match expression {
        Expr::Pipe(_, pipe) => 1 + meter_pipe(pipe),
        Expr::Chain(_, inner, fields) => meter_expression(inner) + total_name_lookup_steps(fields),
        Expr::Field(_, fields) => total_name_lookup_steps(fields),
        Expr::Variable(_, name, fields) => name_lookup_steps(name) + total_name_lookup_steps(fields),
        Expr::Identifier(_, name) => name_lookup_steps(name),
        Expr::Dot(_) | Expr::String(..) | Expr::Number(..) | Expr::Bool(..) | Expr::Nil(_) => 1,
    }
}

/// The steps that it costs to look up the name of a variable, a field, a function or a template.
fn name_lookup_steps(name: &SmolStr) -> usize {
    1 + name.len() / NAME_BYTES_PER_STEP
}

fn total_name_lookup_steps(names: &[SmolStr]) -> usize {
    names.iter().map(name_lookup_steps).sum()
}

/// Returns the name of the function that a command calls. Returns `None` if it calls no function, or one whose
/// arguments and result cost no bytes.
fn metered_function(command: &CommandNode) -> Option<SmolStr> {
    let callee = match command.args.first()? {
        // `f.Name` calls the function `f`, and then reads a field of its result.
        Expr::Chain(_, inner, _) => inner,
        expression => expression,
    };
    let Expr::Identifier(_, name) = callee else { return None };
    // These functions only test whether a value is empty. `and` and `or` then return one of their arguments unchanged.
    let is_free = matches!(name.as_str(), "and" | "or" | "not");
    (!is_free).then(|| name.clone())
}

/// Chooses how the size of an argument of `function` counts against the template's budget, and whether the argument may
/// be binary. `position` is counted from 0.
fn argument_charge(function: &str, position: usize) -> ValueCharge {
    if position == 0 && matches!(function, "len" | "index") {
        // `len` and `index` do not read a whole list or map, so their first argument is charged only if it is a string.
        ValueCharge::OnlyIfText
    } else if BINARY_SAFE_FUNCTIONS.contains(&function) {
        ValueCharge::AnyValue
    } else {
        ValueCharge::AnyExceptBinary
    }
}

/// Builds the node for a call of a template function.
pub(super) fn function_call(
    function: &'static str,
    pos: Pos,
    arguments: impl IntoIterator<Item = Expr>,
) -> CommandNode {
    let function = Expr::Identifier(pos, SmolStr::new_static(function));
    CommandNode { pos, args: std::iter::once(function).chain(arguments).collect() }
}

/// Builds a pipeline that consists of one command.
pub(super) fn pipe_of(command: CommandNode) -> PipeNode {
    PipeNode { pos: command.pos, decl: Vec::new(), commands: vec![command], is_assign: false }
}
