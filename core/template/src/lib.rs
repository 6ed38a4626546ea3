//! Expands Go templates for workers, `render` and `--format`, with limits on their depth, steps and bytes.
//!
//! ```text
//! source -> nesting (depth) -> gotmpl's parser -> metering (adds charges to the tree) -> gotmpl -> bytes
//! ```
//!
//! The limits count work and not time, so they are the same on every machine. The expansion runs in the caller's
//! process, so it needs no privileges, and no value leaves that process.

pub mod binary;
mod budget;
mod metering;
mod nesting;
mod printf;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use gotmpl::parse::{DefineNode, ListNode, Parser};
use gotmpl::{Template, TemplateError, Value};

pub use budget::{Budget, VALUE_OVERHEAD_BYTES};

/// The size limit for the source of a template. It is larger than the largest config that a cluster can store.
pub const SOURCE_BYTES_MAX: usize = 1024 * 1024;
/// The internal name of the top-level template, as opposed to those that it declares with `define` or `block`.
const MAIN_TEMPLATE: &str = "\0";

/// A parsed Go template with a limit on its work. Running it uses up a `Budget`, and fails once that is exhausted.
pub struct LimitedTemplate {
    template: Template,
    budget: Budget,
}

impl LimitedTemplate {
    /// Parses a template. `functions` is an otherwise empty template that holds the caller's functions and options.
    ///
    /// Function results are charged to `budget` only after they have been computed. So a function whose result can be
    /// much larger than its arguments must call `Budget::check_can_afford` first.
    pub fn parse(functions: Template, source: &[u8], budget: &Budget) -> Result<Self, TemplateError> {
        budget.charge_bytes(source.len())?;
        let source = binary::encode(source);
        nesting::check_depth(&source)?;

        let (main_tree, definitions) = Parser::new(&source, "{{", "}}")?.parse()?;
        let mut trees = trees_by_name(definitions)?;
        trees.insert(MAIN_TEMPLATE.to_owned(), main_tree);

        let mut template = metering::register_charge_functions(functions, budget);
        template = printf::register_limited_printf(template, budget);
        for (name, mut tree) in trees {
            metering::add_charges(&mut tree, budget)?;
            template = template.add_parse_tree(&name, tree);
        }
        Ok(Self { template, budget: budget.clone() })
    }

    /// Makes functions such as `print` and `urlquery` fail for a missing or null field, instead of writing `<nil>`.
    #[must_use]
    pub fn refusing_missing_values(self) -> Self {
        Self { template: printf::refuse_missing_values(self.template, &self.budget), ..self }
    }

    /// Expands the template into `output`. Binary values are still escaped there, and [`binary::decode`] restores them.
    pub fn execute(&self, data: &Value, output: &mut dyn fmt::Write) -> Result<(), TemplateError> {
        let mut writer = ChargingWriter { output, budget: &self.budget, budget_error: None };
        let result = self.template.execute_template_fmt(&mut writer, MAIN_TEMPLATE, data);
        match writer.budget_error {
            Some(error) => Err(error),
            None => result,
        }
    }
}

/// A writer that passes a template's output on, and subtracts its size from the budget. It fails once the budget is
/// used up.
struct ChargingWriter<'a> {
    output: &'a mut dyn fmt::Write,
    budget: &'a Budget,
    /// Why the budget has refused a write. It is kept here because `fmt::Error` cannot carry a cause.
    budget_error: Option<TemplateError>,
}

impl fmt::Write for ChargingWriter<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // Charge a minimum for each write. A list is printed in many tiny writes, which take more time than their
        // length suggests.
        if let Err(error) = self.budget.charge_bytes(text.len().max(VALUE_OVERHEAD_BYTES)) {
            self.budget_error = Some(error);
            return Err(fmt::Error);
        }
        self.output.write_str(text)
    }
}

/// Collects the templates that a source defines. As in Go, a name may be defined several times, as long as at most one
/// of its definitions has a body. That one is used.
fn trees_by_name(definitions: Vec<DefineNode>) -> Result<BTreeMap<String, ListNode>, TemplateError> {
    let (with_body, without_body): (Vec<_>, Vec<_>) =
        definitions.into_iter().partition(|definition| !definition.body.is_empty_tree());

    let mut trees = BTreeMap::new();
    for DefineNode { pos, name, body } in with_body {
        if trees.insert(name.to_string(), body).is_some() {
            let message = format!("multiple definition of template {name:?}");
            return Err(TemplateError::Parse { name: None, line: pos.line, col: 1, message });
        }
    }
    for definition in without_body {
        trees.entry(definition.name.to_string()).or_insert(definition.body);
    }
    Ok(trees)
}

/// Returns how an error message refers to a secret that a template has requested. The name is shown only if it appears
/// in quotes in the template's source, because a computed name could contain a secret value.
pub fn name_in_error(source: &str, name: &str) -> String {
    let is_in_source = ['"', '`'].iter().any(|quote| source.contains(&format!("{quote}{name}{quote}")));
    if is_in_source { format!("\"{name}\"") } else { "with a computed name".to_owned() }
}
