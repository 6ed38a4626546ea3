//! Guards Go's functions that format values. It checks the size of `printf`'s result before gotmpl computes it, because
//! widths and repeated arguments (`%[1]s`) can make that thousands of times as large as the arguments.

use std::collections::BTreeMap;

use gotmpl::parse::{ActionNode, Expr, ListNode, Node, Pos};
use gotmpl::{Template, TemplateError, Value};

use super::binary::is_binary;
use super::budget::{Budget, value_size};
use super::metering::{function_call, not_text_error, pipe_of};

const PRINTF: &str = "printf";
/// The largest width or precision that a format may use.
const WIDTH_MAX: usize = 10_000;
/// The factor by which formatting can enlarge a value. The worst case is `%q`, which needs four bytes for a control
/// character.
const GROWTH_MAX: usize = 4;
/// The steps that a call of `printf` costs. Each verb in its format, such as `%s`, costs as many again.
const CALL_STEPS: usize = 4;

/// Replaces a template's `printf` with a version that first checks the budget, and then calls the original.
pub(super) fn register_limited_printf(template: Template, budget: &Budget) -> Template {
    let budget = budget.clone();
    template.func(PRINTF, move |args| limited_printf(args, &budget))
}

/// Replaces Go's functions that turn any value into text with versions that refuse a missing or null one.
pub(super) fn refuse_missing_values(mut template: Template, budget: &Budget) -> Template {
    for function in ["print", "println", PRINTF, "html", "js", "urlquery"] {
        let budget = budget.clone();
        template = template.func(function, move |args| {
            if args.iter().any(|value| matches!(value, Value::Nil)) {
                return Err(TemplateError::Exec(format!("{function}: a field has no value")));
            }
            if function == PRINTF { limited_printf(args, &budget) } else { Ok(call_builtin(function, args)?.into()) }
        });
    }
    template
}

fn limited_printf(args: &[Value], budget: &Budget) -> Result<Value, TemplateError> {
    let Some((Value::String(format), values)) = args.split_first() else {
        return Err(TemplateError::Exec("printf requires a quoted format, followed by its values".to_owned()));
    };
    check_and_charge(format, values, budget)?;
    let text = call_builtin(PRINTF, args)?;
    // Go writes its complaints into the result, as in `%!d(string=VALUE)`, where nobody would notice them.
    if text.contains("%!") && !args.iter().any(|argument| argument.to_string().contains("%!")) {
        let problem = "printf has a missing value, or one that does not fit its format; use %s for text";
        return Err(TemplateError::Exec(problem.to_owned()));
    }
    Ok(text.into())
}

/// Charges the budget for the steps of a `printf` call and for the padding that its widths can add.
///
/// Fails if the largest possible result would not fit into the budget. Also fails if a value is binary and the format
/// has a verb other than a plain `%s` or `%v`, which could garble that value.
fn check_and_charge(format: &str, values: &[Value], budget: &Budget) -> Result<(), TemplateError> {
    let verb_count = format.matches('%').count();
    budget.charge_steps(CALL_STEPS * (1 + verb_count))?;

    let largest_integer = largest_integer(values);
    let has_binary_value = values.iter().filter_map(Value::as_str).any(is_binary);
    for verb in format.split('%').skip(1) {
        let width = width_bound(verb, largest_integer);
        if width > WIDTH_MAX {
            return Err(TemplateError::Exec("printf has a width or precision above 10,000".to_owned()));
        }
        budget.charge_bytes(width)?;
        if has_binary_value && !verb.starts_with(['s', 'v']) {
            return Err(not_text_error());
        }
    }

    if format.contains('[') {
        // The format may use indexes, as in `%[1]s`. Every verb could then print the largest value again, so assume
        // that it does. gotmpl may also scan the whole format for a closing bracket once per verb, so charge for that
        // too.
        let largest_size = values.iter().map(value_size).max().unwrap_or(0);
        budget.charge_bytes(verb_count.saturating_mul(format.len()))?;
        budget.check_can_afford(verb_count, GROWTH_MAX * largest_size)
    } else {
        // Without indexes, each value is printed at most once. Escaping can enlarge it by the factor `GROWTH_MAX`.
        let total_size = values.iter().map(value_size).sum();
        budget.check_can_afford(GROWTH_MAX, total_size)
    }
}

/// The largest absolute value of the integers among `values`, or 0 if there are none.
fn largest_integer(values: &[Value]) -> usize {
    let largest = values.iter().filter_map(Value::as_int).map(i64::unsigned_abs).max().unwrap_or(0);
    usize::try_from(largest).unwrap_or(usize::MAX)
}

/// Returns an upper bound for the width and the precision of a verb. `verb` is the text after its `%`. A `*` takes its
/// number from the values, so it counts as the largest integer among them.
fn width_bound(verb: &str, largest_integer: usize) -> usize {
    // The flags are everything before the verb's letter, such as `-8.3` in `%-8.3f`.
    let flags_end = verb.find(|character: char| !character.is_ascii_digit() && !"+-# .*[]".contains(character));
    let flags = &verb[..flags_end.unwrap_or(verb.len())];

    let mut bound = if flags.contains('*') { largest_integer } else { 0 };
    for digits in flags.split(|character: char| !character.is_ascii_digit()) {
        if !digits.is_empty() {
            bound = bound.max(digits.parse().unwrap_or(usize::MAX));
        }
    }
    bound
}

/// Calls one of gotmpl's own functions. Only a template can do that, so this executes `{{function .0 .1 ...}}` with the
/// arguments as the fields of its data.
fn call_builtin(function: &'static str, args: &[Value]) -> Result<String, TemplateError> {
    let pos = Pos::new(0, 0);
    let mut data = BTreeMap::new();
    let mut fields = Vec::new();
    for (index, argument) in args.iter().enumerate() {
        data.insert(index.to_string(), argument.clone());
        fields.push(Expr::Field(pos, vec![index.to_string().into()]));
    }

    let action = Node::Action(ActionNode { pos, pipe: pipe_of(function_call(function, pos, fields)) });
    let template = Template::new("").add_parse_tree(function, ListNode { pos, nodes: vec![action] });
    template.execute_template_to_string(function, &data.into())
}
