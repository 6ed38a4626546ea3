//! Checks the size of `printf`'s result before gotmpl computes it. Widths and repeated arguments (`%[1]s`) can make it
//! thousands of times as large as its arguments.

use std::collections::BTreeMap;

use gotmpl::parse::{ActionNode, Expr, ListNode, Node, Pos};
use gotmpl::{Template, TemplateError, Value};

use super::binary::is_binary;
use super::budget::{Budget, size};
use super::metering::{call, not_text, pipe_of};

const PRINTF: &str = "printf";
/// The largest width or precision.
const WIDTH_MAX: usize = 10_000;
/// `%q` writes a control character as four bytes.
const GROWTH_MAX: usize = 4;
/// The steps of one call, and of each of its verbs.
const STEPS: usize = 4;

pub(super) fn limit(template: Template, budget: &Budget) -> Template {
    let budget = budget.clone();
    template.func(PRINTF, move |args| {
        let Some((Value::String(format), values)) = args.split_first() else {
            return Err(TemplateError::Exec("printf requires a quoted format, followed by its values".to_owned()));
        };
        check(format, values, &budget)?;
        original(args).map(Value::from)
    })
}

fn check(format: &str, values: &[Value], budget: &Budget) -> Result<(), TemplateError> {
    let verbs = format.matches('%').count();
    budget.charge_steps(STEPS * (1 + verbs))?;
    let integers = values.iter().filter_map(Value::as_int);
    let largest_integer = integers.map(|number| usize::try_from(number.unsigned_abs()).unwrap_or(usize::MAX)).max();
    let has_binary = values.iter().filter_map(Value::as_str).any(is_binary);
    for verb in format.split('%').skip(1) {
        let flags = verb.split(|letter: char| !letter.is_ascii_digit() && !"+-# .*[]".contains(letter)).next();
        let flags = flags.unwrap_or_default();
        let numbers = flags.split(|letter: char| !letter.is_ascii_digit()).filter(|digits| !digits.is_empty());
        let numbers = numbers.map(|digits| digits.parse().unwrap_or(usize::MAX));
        let width = numbers.chain(largest_integer.filter(|_| flags.contains('*'))).max().unwrap_or(0);
        if width > WIDTH_MAX {
            return Err(TemplateError::Exec("printf has a width or precision above 10,000".to_owned()));
        }
        budget.charge_bytes(width)?;
        if has_binary && !verb.starts_with(['s', 'v']) {
            return Err(not_text());
        }
    }
    if format.contains('[') {
        // Each verb can repeat the largest value, and can make gotmpl search the whole format for a closing bracket.
        let largest = values.iter().map(size).max().unwrap_or(0);
        budget.charge_bytes(verbs.saturating_mul(format.len()))?;
        return budget.check_room(verbs, GROWTH_MAX * largest);
    }
    budget.check_room(GROWTH_MAX, values.iter().map(size).sum())
}

/// Calls gotmpl's own `printf`, which only a template can reach.
fn original(args: &[Value]) -> Result<String, TemplateError> {
    let pos = Pos::new(0, 0);
    let fields = (0..args.len()).map(|position| Expr::Field(pos, vec![position.to_string().into()]));
    let action = Node::Action(ActionNode { pos, pipe: pipe_of(call(PRINTF, pos, fields)) });
    let data: BTreeMap<String, Value> = (0_usize..).map(|position| position.to_string()).zip(args.to_vec()).collect();
    let template = Template::new("").add_parse_tree(PRINTF, ListNode { pos, nodes: vec![action] });
    template.execute_template_to_string(PRINTF, &data.into())
}
