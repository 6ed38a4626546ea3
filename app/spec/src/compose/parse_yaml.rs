//! Parses the bytes of one YAML file into a tree; resolves anchors, and refuses duplicate keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, StrInput, Tag};
use wardroom_keys::saved_text;
use wardroom_report::lookalike;

use super::problem::Problems;
use super::yaml_tree::{Directive, Entry, Node, Scalar, SourceLocation, Value};

const BYTES_MAX: usize = 1024 * 1024;
/// Includes the content of aliases. With them, a file of a hundred lines can stand for billions of nodes.
const NODES_MAX: usize = 100_000;
/// The memory of all values, with the copies that anchors and aliases make.
const MOST_EXPANDED_BYTES: usize = 16 * 1024 * 1024;
/// What a value takes beside its text.
const NODE_BYTES: usize = 32;
/// Few enough levels for the program's stack.
const DEEPEST: usize = 64;

/// Returns the tree of the file's only document. Errors that do not stop the parser are reported together.
pub fn read(file: &str, bytes: &[u8], problems: &mut Problems) -> Option<Node> {
    let file: Arc<str> = file.into();
    let saved = saved_text(bytes);
    let text = text(&file, saved.as_ref().map_or(bytes, |text| text.expose()), problems)?;
    let events = Parser::new_from_str(text);
    Reader { file, text, events, problems, anchors: BTreeMap::new(), nodes: 0, bytes: 0 }.document().ok()
}

fn text<'a>(file: &Arc<str>, bytes: &'a [u8], problems: &mut Problems) -> Option<&'a str> {
    if bytes.len() > BYTES_MAX {
        let start = SourceLocation::start_of(file);
        problems.refuse(&start, "the file is larger than 1 MiB, which is too large for a compose file");
        return None;
    }
    match std::str::from_utf8(bytes) {
        Ok(text) => Some(text),
        Err(error) => {
            let good = String::from_utf8_lossy(&bytes[..error.valid_up_to()]).into_owned();
            let line = good.rsplit('\n').next().unwrap_or_default();
            let place = SourceLocation {
                file: Arc::clone(file),
                line: good.matches('\n').count() + 1,
                column: line.chars().count() + 1,
            };
            problems.refuse(&place, "this is not UTF-8 text; save the file as UTF-8");
            None
        }
    }
}

/// Names a character that only looks like the space or the quote that YAML expects at the start of a text, or after a
/// colon or dash.
fn odd_separator(text: &str) -> Option<&'static str> {
    let before = std::iter::once(':').chain(text.chars().filter(|character| *character != ' '));
    let pairs = before.zip(text.chars().filter(|character| *character != ' '));
    pairs.filter(|(before, _)| [':', '-'].contains(before)).find_map(|(_, character)| lookalike::name(character))
}

/// The size of a node, with everything below it.
#[derive(Clone, Copy)]
struct Size {
    nodes: usize,
    levels: usize,
    bytes: usize,
}

/// The rest of the file cannot be read. The reason is among the problems.
struct Stopped;

struct Reader<'t, 'p> {
    file: Arc<str>,
    text: &'t str,
    events: Parser<'t, StrInput<'t>>,
    problems: &'p mut Problems,
    /// Finished nodes by anchor.
    anchors: BTreeMap<usize, (Node, Size)>,
    nodes: usize,
    bytes: usize,
}

impl<'t> Reader<'t, '_> {
    fn stop<T>(&mut self, place: &SourceLocation, text: &str) -> Result<T, Stopped> {
        self.problems.refuse(place, text);
        Err(Stopped)
    }

    fn place(&self, marker: &Marker) -> SourceLocation {
        SourceLocation { file: Arc::clone(&self.file), line: marker.line().max(1), column: marker.col() + 1 }
    }

    fn event(&mut self) -> Result<(Event<'t>, SourceLocation), Stopped> {
        let error = match self.events.next_event() {
            Some(Ok((event, span))) => return Ok((event, self.place(&span.start))),
            Some(Err(error)) => error,
            None => return Err(Stopped),
        };
        let place = self.place(error.marker());
        let line = self.text.lines().nth(place.line - 1).unwrap_or_default();
        let indentation = &line[..line.len() - line.trim_start().len()];
        if indentation.contains('\t') {
            return self.stop(&place, "the indentation contains a tab; YAML only allows spaces");
        }
        // A key that lacks its space is noticed only in the next line.
        let before = self.text.lines().take(place.line).zip(1..).filter(|(line, _)| !line.trim().is_empty());
        let last: Vec<(&str, usize)> = before.collect();
        let odd = last.iter().rev().take(2).find_map(|(line, number)| Some((odd_separator(line)?, *number)));
        if let Some((found, line)) = odd {
            return self.stop(&SourceLocation { line, column: 1, ..place }, &format!("this line has {found}"));
        }
        let reason = error.info();
        self.stop(&place, &format!("invalid YAML: {reason}; check indentation, colons and quotes here and above"))
    }

    fn document(mut self) -> Result<Node, Stopped> {
        let mut root = None;
        loop {
            match self.event()? {
                (Event::StreamEnd, _) => break,
                (Event::DocumentStart(_), place) if root.is_some() => {
                    let text = "a second YAML document starts here; put each document in its own file, and pass each \
                                file with -c";
                    return self.stop(&place, text);
                }
                (Event::Nothing | Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd, _) => {}
                (event, place) => root = Some(self.node(event, place, 0)?.0),
            }
        }
        let start = SourceLocation::start_of(&self.file);
        root.map_or_else(|| self.stop(&start, "the file is empty; a compose file needs at least `services:`"), Ok)
    }

    /// Reads the node that begins with this event. `level` is the number of lists and maps around it.
    fn node(&mut self, event: Event<'t>, place: SourceLocation, level: usize) -> Result<(Node, Size), Stopped> {
        const TOO_DEEP: &str = "this value is nested too deeply; use fewer levels";
        let mut size = Size { nodes: 1, levels: 1, bytes: NODE_BYTES };
        let (anchor, node) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let (directive, as_text) = self.tag(tag.as_deref(), &place);
                size.bytes += text.len();
                self.bytes += text.len();
                let plain = style == ScalarStyle::Plain && !as_text;
                if let Some(found) = odd_separator(&text).filter(|_| plain) {
                    self.problems.warn_each(&place, format!("this text has {found}"));
                }
                let value = Value::Scalar(Scalar { text: text.into_owned(), plain });
                (anchor, Node { place, value, directive })
            }
            // Checked first, so that a deeply nested file cannot overflow the program's stack.
            Event::SequenceStart(..) | Event::MappingStart(..) if level >= DEEPEST => {
                return self.stop(&place, TOO_DEEP);
            }
            Event::SequenceStart(anchor, tag) => {
                let (directive, _) = self.tag(tag.as_deref(), &place);
                let mut nodes = Vec::new();
                while let Some(node) = self.child(level, &mut size)? {
                    nodes.push(node);
                }
                (anchor, Node { place, value: Value::List(nodes), directive })
            }
            Event::MappingStart(anchor, tag) => {
                let (directive, _) = self.tag(tag.as_deref(), &place);
                let value = Value::Map(self.map(level, &mut size)?);
                (anchor, Node { place, value, directive })
            }
            Event::Alias(anchor) => {
                let Some((node, known)) = self.anchors.get(&anchor).cloned() else {
                    return self.stop(
                        &place,
                        "this alias refers to a value that contains it; replace the alias with the value",
                    );
                };
                self.nodes += known.nodes - 1;
                self.bytes += known.bytes - NODE_BYTES;
                size = known;
                (0, node)
            }
            _ => return Err(Stopped),
        };
        self.nodes += 1;
        self.bytes += NODE_BYTES + if anchor > 0 { size.bytes } else { 0 };
        if level + size.levels > DEEPEST {
            return self.stop(&node.place, TOO_DEEP);
        }
        if self.nodes > NODES_MAX {
            return self.stop(&node.place, "the file grows beyond 100000 values here; use fewer aliases");
        }
        if self.bytes > MOST_EXPANDED_BYTES {
            return self.stop(&node.place, "the file grows beyond 16 MiB with this value; use fewer aliases of it");
        }
        if anchor > 0 {
            self.anchors.insert(anchor, (node.clone(), size));
        }
        Ok((node, size))
    }

    /// Reads the next node of a list or map, and adds its size to theirs. `None` at the end.
    fn child(&mut self, level: usize, size: &mut Size) -> Result<Option<Node>, Stopped> {
        let (event, place) = self.event()?;
        if matches!(event, Event::SequenceEnd | Event::MappingEnd) {
            return Ok(None);
        }
        let (node, own) = self.node(event, place, level + 1)?;
        size.nodes += own.nodes;
        size.bytes += own.bytes;
        size.levels = size.levels.max(own.levels + 1);
        Ok(Some(node))
    }

    fn map(&mut self, level: usize, size: &mut Size) -> Result<Vec<Entry>, Stopped> {
        let mut entries = Vec::new();
        let mut merged = Vec::new();
        let mut places: BTreeMap<String, SourceLocation> = BTreeMap::new();
        while let Some(Node { place, value, .. }) = self.child(level, size)? {
            let Some(node) = self.child(level, size)? else { break };
            let Value::Scalar(key) = value else {
                self.problems.refuse(&place, "a key must be a string, not a list or a map");
                continue;
            };
            if key.plain && key.text == "<<" {
                merged.push(node);
            } else if let Some(first) = places.get(&key.text) {
                self.problems.refuse(&place, format!("duplicate key `{}`; the first is at {first}", key.text));
            } else {
                places.insert(key.text.clone(), place.clone());
                entries.push(Entry { key: key.text, place, node });
            }
        }
        // The map's own entries have priority.
        let sources = merged.into_iter().flat_map(|node| match node.value {
            Value::List(nodes) => nodes,
            _ => vec![node],
        });
        for source in sources {
            let Value::Map(taken) = source.value else {
                self.problems.refuse(&source.place, format!("`<<` requires a map, but this is {}", source.noun()));
                continue;
            };
            for entry in taken {
                if !places.contains_key(&entry.key) {
                    places.insert(entry.key.clone(), entry.place.clone());
                    entries.push(entry);
                }
            }
        }
        Ok(entries)
    }

    /// The directive of a tag, and whether the tag turns a number into text.
    fn tag(&mut self, tag: Option<&Tag>, place: &SourceLocation) -> (Directive, bool) {
        let Some(tag) = tag else {
            return (Directive::Merge, false);
        };
        match (tag.handle.as_str(), tag.suffix.as_str()) {
            ("!", "reset") => (Directive::Reset, false),
            ("!", "override") => (Directive::Override, false),
            ("tag:yaml.org,2002:", suffix) => (Directive::Merge, suffix == "str"),
            ("" | "!", "" | "!") => (Directive::Merge, true),
            _ => {
                self.problems.refuse(place, "this tag is not supported; only !reset and !override are");
                (Directive::Merge, false)
            }
        }
    }
}

#[cfg(test)]
#[path = "parse_yaml_tests.rs"]
mod tests;
