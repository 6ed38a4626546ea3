//! Writes what is known about a leaked value as a Markdown report, which the user can paste into a ticket.

use super::Exposure;
use crate::time;

impl Exposure {
    /// Renders the whole exposure as a Markdown document.
    pub fn to_markdown(&self, cluster_name: &str, now_ms: i64) -> String {
        let mut lines = vec![
            format!(
                "# Leak of {} {}: {}",
                escape_markdown(&self.secret_name),
                self.version_names(),
                self.describe_state()
            ),
            String::new(),
            format!(
                "Cluster {}, {} UTC. All times are UTC.",
                escape_markdown(cluster_name),
                time::date_and_time(now_ms)
            ),
            String::new(),
            format!("## Who had the value, {}", self.describe_period()),
            String::new(),
        ];
        self.write_holders_table(&mut lines);
        lines.push(String::new());
        lines.extend(self.other_exposure.iter().map(|sentence| list_item(sentence)));

        if !self.backups.is_empty() {
            lines.push("\n## Backups that contain the value\n".to_owned());
            lines.extend(self.backups.iter().map(|backup| list_item(&backup.text())));
        }

        lines.push(format!("\n## Steps to close the leak: {} of {}\n", self.steps_done(), self.steps.len()));
        self.write_checklist(&mut lines);

        lines.push("\n## What wardroom cannot know or do\n".to_owned());
        lines.extend(self.limitations.iter().map(|sentence| list_item(sentence)));
        lines.join("\n") + "\n"
    }

    fn write_holders_table(&self, lines: &mut Vec<String>) {
        if self.holders.is_empty() {
            lines.push(self.no_holders_text().to_owned());
            return;
        }
        lines.push("| who | where | when | now |".to_owned());
        lines.push("|---|---|---|---|".to_owned());
        for holder in &self.holders {
            let cells = [holder.title(), holder.describe_machines(), holder.describe_period(), holder.describe_state()];
            lines.push(format!("| {} |", cells.map(|cell| escape_markdown(&cell)).join(" | ")));
        }
    }

    fn write_checklist(&self, lines: &mut Vec<String>) {
        for step in &self.steps {
            let mark = if step.is_done() { 'x' } else { ' ' };
            lines.push(format!("- [{mark}] {}: {}", step.goal.text(), escape_markdown(&step.detail)));
            if !step.sql.is_empty() {
                lines.push(format!("  - To do it yourself: {}", escape_markdown(&step.sql)));
            }
        }
    }
}

fn list_item(text: &str) -> String {
    format!("- {}", escape_markdown(text))
}

/// Escapes a text so that names which users have chosen cannot become links, mentions or markup. Control characters are
/// replaced with spaces.
fn escape_markdown(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    let mut previous = ' ';
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        // Markdown does not treat an underscore inside a word as markup.
        let is_in_word = previous.is_alphanumeric() && characters.peek().is_some_and(|next| next.is_alphanumeric());
        if "\\`*[]<>|#@~&!".contains(character) || (character == '_' && !is_in_word) {
            escaped.push('\\');
        }
        escaped.push(if character.is_control() { ' ' } else { character });
        previous = character;
    }
    escaped
}
