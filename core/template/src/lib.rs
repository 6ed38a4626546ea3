//! Expands Go templates under limits of depth, steps and bytes, for workers, `render` and `--format`.
//!
//! ```text
//! source -> nesting (depth) -> gotmpl's parser -> metering (adds charges to the tree) -> gotmpl -> bytes
//! ```
//!
//! The limits count work and not time, so they are the same on every machine. The expansion runs
//! in the caller's process, so it needs no privileges and no value leaves that process.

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

pub use budget::{Budget, VALUE_BYTES};

/// More than the largest config.
pub const SOURCE_BYTES_MAX: usize = 1024 * 1024;
/// The name of the template's own text beside those that it defines.
const MAIN: &str = "\0";

/// A parsed template that charges all its work to a budget.
pub struct LimitedTemplate {
    template: Template,
    budget: Budget,
}

impl LimitedTemplate {
    /// `functions` has the caller's functions and options, and no text yet. A function whose result can be many times
    /// as large as its arguments must call [`Budget::check_room`] first.
    pub fn parse(functions: Template, source: &[u8], budget: &Budget) -> Result<Self, TemplateError> {
        budget.charge_bytes(source.len())?;
        let source = binary::encode(source);
        nesting::check(&source)?;
        let (main, defines) = Parser::new(&source, "{{", "}}")?.parse()?;
        let mut trees = by_name(defines)?;
        trees.insert(MAIN.to_owned(), main);
        let mut template = printf::limit(metering::with_functions(functions, budget), budget);
        for (name, mut tree) in trees {
            metering::add_charges(&mut tree, budget)?;
            template = template.add_parse_tree(&name, tree);
        }
        Ok(Self { template, budget: budget.clone() })
    }

    /// Writes the result, in which [`binary::decode`] finds the bytes that are not text.
    pub fn execute(&self, data: &Value, result: &mut dyn fmt::Write) -> Result<(), TemplateError> {
        let mut writer = ChargingWriter { result, budget: &self.budget, refusal: None };
        let outcome = self.template.execute_template_fmt(&mut writer, MAIN, data);
        writer.refusal.map_or(outcome, Err)
    }
}

struct ChargingWriter<'a> {
    result: &'a mut dyn fmt::Write,
    budget: &'a Budget,
    /// The cause of a failed write, which `fmt::Error` cannot carry.
    refusal: Option<TemplateError>,
}

impl fmt::Write for ChargingWriter<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // A list is written in many short parts, and each costs more than its bytes.
        if let Err(refusal) = self.budget.charge_bytes(text.len().max(VALUE_BYTES)) {
            self.refusal = Some(refusal);
            return Err(fmt::Error);
        }
        self.result.write_str(text)
    }
}

/// The defined templates. As in Go, only one definition of a name may have a body.
fn by_name(defines: Vec<DefineNode>) -> Result<BTreeMap<String, ListNode>, TemplateError> {
    let (with_body, empty): (Vec<_>, Vec<_>) = defines.into_iter().partition(|define| !define.body.is_empty_tree());
    let mut trees = BTreeMap::new();
    for DefineNode { pos, name, body } in with_body {
        if trees.insert(name.to_string(), body).is_some() {
            let message = format!("multiple definition of template {name:?}");
            return Err(TemplateError::Parse { name: None, line: pos.line, col: 1, message });
        }
    }
    for define in empty {
        trees.entry(define.name.to_string()).or_insert(define.body);
    }
    Ok(trees)
}

/// The name of a secret for an error. One that the template has computed is left out, because it can be a value.
pub fn name_in_error(source: &str, name: &str) -> String {
    let is_written = ['"', '`'].iter().any(|quote| source.contains(&format!("{quote}{name}{quote}")));
    if is_written { format!("\"{name}\"") } else { "with a computed name".to_owned() }
}
