//! Writes an exposure as Markdown, for a ticket.

use super::Exposure;
use crate::time;

impl Exposure {
    pub fn markdown(&self, cluster: &str, now_ms: i64) -> String {
        let state = self.state();
        let mut lines = vec![
            format!("# Leak of {} {}: {state}", escaped(&self.secret), self.version_names()),
            String::new(),
            format!("Cluster {}, {} UTC. All times are UTC.", escaped(cluster), time::date(now_ms)),
            String::new(),
            format!("## Who had the value, {}", self.period()),
            String::new(),
        ];
        if self.holders.is_empty() {
            lines.push(self.without_holders().to_owned());
        } else {
            lines.extend(["| who | where | when | now |".to_owned(), "|---|---|---|---|".to_owned()]);
        }
        for holder in &self.holders {
            let cells = [holder.who(), holder.machines(), holder.period(), holder.state()];
            lines.push(format!("| {} |", cells.map(|cell| escaped(&cell)).join(" | ")));
        }
        lines.push(String::new());
        lines.extend(self.others.iter().map(|sentence| format!("- {}", escaped(sentence))));
        if !self.backups.is_empty() {
            lines.push("\n## Backups that contain the value\n".to_owned());
            lines.extend(self.backups.iter().map(|backup| format!("- {}", escaped(&backup.text()))));
        }
        lines.push(format!("\n## Steps to close the leak: {} of {}\n", self.steps_done(), self.steps.len()));
        for step in &self.steps {
            let mark = if step.is_done { 'x' } else { ' ' };
            lines.push(format!("- [{mark}] {}: {}", step.goal.text(), escaped(&step.proof)));
            if !step.sql.is_empty() {
                lines.push(format!("  - To do it yourself: {}", escaped(&step.sql)));
            }
        }
        lines.push("\n## What wardroom cannot know or do\n".to_owned());
        lines.extend(self.limits.iter().map(|sentence| format!("- {}", escaped(sentence))));
        lines.join("\n") + "\n"
    }
}

/// Keeps the names that users have chosen from becoming links, mentions or markup.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    let mut previous = ' ';
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        // Within a word, an underscore is no markup.
        let is_in_word = previous.is_alphanumeric() && characters.peek().is_some_and(|next| next.is_alphanumeric());
        if "\\`*[]<>|#@~&!".contains(character) || (character == '_' && !is_in_word) {
            escaped.push('\\');
        }
        escaped.push(if character.is_control() { ' ' } else { character });
        previous = character;
    }
    escaped
}
