//! Parses the bytes of one YAML file into a tree. It resolves anchors and merge keys, and refuses duplicate keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, StrInput, Tag};
use wardroom_keys::normalize_to_utf8;
use wardroom_report::lookalike;

use super::problem::Problems;
use super::yaml_tree::{Directive, Entry, Node, Scalar, SourceLocation, Value};

const BYTES_MAX: usize = 1024 * 1024;
/// The maximum number of nodes, including those that aliases copy. With nested aliases, a file of a hundred lines can
/// expand to billions of nodes.
const NODES_MAX: usize = 100_000;
/// The maximum memory for all values, including the copies that anchors and aliases make.
const EXPANDED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The memory that is counted for each node in addition to its text.
const NODE_OVERHEAD_BYTES: usize = 32;
/// The maximum nesting of lists and maps. Trees are processed recursively, so deeper ones could overflow the stack.
const DEPTH_MAX: usize = 64;
const TOO_DEEP_MESSAGE: &str = "this value is nested too deeply; use fewer levels";
/// The anchor id that the parser reports for a node without an anchor.
const NO_ANCHOR: usize = 0;

/// Parses a YAML file that has one document. `file` is the name of the file for messages. Returns `None` after an error
/// that stops the parser. Other errors, such as duplicate keys, are added to `problems`, and a tree is still returned.
pub fn parse_file(file: &str, bytes: &[u8], problems: &mut Problems) -> Option<Node> {
    let file: Arc<str> = file.into();
    // Editors on Windows may save UTF-16 or add a byte order mark.
    let utf8 = normalize_to_utf8(bytes);
    let bytes = match &utf8 {
        Some(text) => text.expose(),
        None => bytes,
    };
    let text = check_size_and_utf8(&file, bytes, problems)?;

    let events = Parser::new_from_str(text);
    let builder =
        TreeBuilder { file, text, events, problems, anchors: BTreeMap::new(), total_nodes: 0, total_bytes: 0 };
    builder.read_document().ok()
}

/// Returns the bytes of a file as text, or reports an error if the file is too large or is not valid UTF-8.
fn check_size_and_utf8<'a>(file: &Arc<str>, bytes: &'a [u8], problems: &mut Problems) -> Option<&'a str> {
    if bytes.len() > BYTES_MAX {
        let start = SourceLocation::start_of(file);
        problems.refuse(&start, "the file is larger than 1 MiB, which is too large for a compose file");
        return None;
    }
    match std::str::from_utf8(bytes) {
        Ok(text) => Some(text),
        Err(error) => {
            let valid_text = String::from_utf8_lossy(&bytes[..error.valid_up_to()]);
            problems.refuse(&location_after(file, &valid_text), "this is not UTF-8 text; save the file as UTF-8");
            None
        }
    }
}

/// Returns the line and column just after `prefix`. `prefix` is the file's text from its start up to that point.
fn location_after(file: &Arc<str>, prefix: &str) -> SourceLocation {
    let last_line = prefix.rsplit('\n').next().unwrap_or_default();
    SourceLocation {
        file: Arc::clone(file),
        line: prefix.matches('\n').count() + 1,
        column: last_line.chars().count() + 1,
    }
}

/// Looks for a Unicode character that resembles a space or a quote, such as a no-break space, and describes it.
///
/// Only the places where YAML could expect a real space or quote are checked: the start of the text, and after a colon
/// or a dash.
fn find_lookalike_separator(text: &str) -> Option<&'static str> {
    let mut expects_separator = true;
    for character in text.chars().filter(|character| *character != ' ') {
        if expects_separator && let Some(description) = lookalike::describe(character) {
            return Some(description);
        }
        expects_separator = matches!(character, ':' | '-');
    }
    None
}

/// The size of a node, including all its descendants.
#[derive(Clone, Copy)]
struct Size {
    nodes: usize,
    /// The number of levels of nesting. A scalar has one.
    levels: usize,
    bytes: usize,
}

/// Signals that the rest of the file cannot be read. The reason has already been added to the problems.
struct Stopped;

/// What a YAML tag such as `!reset` or `!!str` means for its value.
#[derive(Default)]
struct TagEffect {
    directive: Directive,
    /// Whether the value is text even if it looks like a number or null.
    forces_text: bool,
}

/// Builds a tree from the events of the YAML parser, and enforces the limits on its size.
struct TreeBuilder<'t, 'p> {
    file: Arc<str>,
    text: &'t str,
    events: Parser<'t, StrInput<'t>>,
    problems: &'p mut Problems,
    /// The nodes that have an anchor, by the id of that anchor. A node is added only after it has been read completely.
    anchors: BTreeMap<usize, (Node, Size)>,
    total_nodes: usize,
    total_bytes: usize,
}

impl<'t> TreeBuilder<'t, '_> {
    /// Reports an error after which parsing cannot continue.
    fn stop(&mut self, location: &SourceLocation, message: &str) -> Stopped {
        self.problems.refuse(location, message);
        Stopped
    }

    fn location_of(&self, marker: &Marker) -> SourceLocation {
        SourceLocation { file: Arc::clone(&self.file), line: marker.line().max(1), column: marker.col() + 1 }
    }

    fn next_event(&mut self) -> Result<(Event<'t>, SourceLocation), Stopped> {
        match self.events.next_event() {
            Some(Ok((event, span))) => Ok((event, self.location_of(&span.start))),
            Some(Err(error)) => Err(self.report_syntax_error(&error)),
            None => Err(Stopped),
        }
    }

    /// Reports a syntax error. If the likely cause is a tab or a lookalike character, which the user cannot see, the
    /// message names that cause instead of repeating the parser's own message.
    fn report_syntax_error(&mut self, error: &ScanError) -> Stopped {
        let location = self.location_of(error.marker());
        let line = self.text.lines().nth(location.line - 1).unwrap_or_default();
        let indentation = &line[..line.len() - line.trim_start().len()];
        if indentation.contains('\t') {
            return self.stop(&location, "the indentation contains a tab; YAML only allows spaces");
        }

        // If the space after `key:` is really a lookalike character, the parser may fail only on the next line. So
        // check both the line of the error and the non-blank line before it.
        let lines_so_far: Vec<&str> = self.text.lines().take(location.line).collect();
        let non_blank_lines = lines_so_far.iter().enumerate().filter(|(_, line)| !line.trim().is_empty());
        for (index, line) in non_blank_lines.rev().take(2) {
            if let Some(lookalike) = find_lookalike_separator(line) {
                let line_start = SourceLocation { line: index + 1, column: 1, ..location };
                return self.stop(&line_start, &format!("this line has {lookalike}"));
            }
        }

        let reason = error.info();
        self.stop(&location, &format!("invalid YAML: {reason}; check indentation, colons and quotes here and above"))
    }

    /// Reads the whole file, which must contain exactly one YAML document, and returns its root node.
    fn read_document(mut self) -> Result<Node, Stopped> {
        let mut root = None;
        loop {
            let (event, location) = self.next_event()?;
            match event {
                Event::StreamEnd => break,
                Event::DocumentStart(_) if root.is_some() => {
                    let message = "a second YAML document starts here; put each document in its own file, and pass \
                                   each file with -c";
                    return Err(self.stop(&location, message));
                }
                Event::Nothing | Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => {}
                event => {
                    let (node, _size) = self.read_node(event, location, 0)?;
                    root = Some(node);
                }
            }
        }
        let start = SourceLocation::start_of(&self.file);
        root.ok_or_else(|| self.stop(&start, "the file is empty; a compose file needs at least `services:`"))
    }

    /// Reads the node that begins with this event, and returns it with its size. `depth` is the number of lists and
    /// maps around it.
    ///
    /// Adds the node to the totals for the file, and stops if they exceed a limit. If the node has an anchor (`&name`),
    /// keeps a copy of it for the aliases (`*name`) that follow.
    fn read_node(&mut self, event: Event<'t>, location: SourceLocation, depth: usize) -> Result<(Node, Size), Stopped> {
        let mut size = Size { nodes: 1, levels: 1, bytes: NODE_OVERHEAD_BYTES };
        let (anchor, node) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                size.bytes += text.len();
                self.total_bytes += text.len();
                (anchor, self.scalar_node(text.into_owned(), style, tag.as_deref(), location))
            }
            // Check the depth before recursing, so that a deeply nested file cannot overflow the stack.
            Event::SequenceStart(..) | Event::MappingStart(..) if depth >= DEPTH_MAX => {
                return Err(self.stop(&location, TOO_DEEP_MESSAGE));
            }
            Event::SequenceStart(anchor, tag) => {
                let directive = self.interpret_tag(tag.as_deref(), &location).directive;
                let elements = self.read_list(depth, &mut size)?;
                (anchor, Node::new(location, Value::List(elements)).with_directive(directive))
            }
            Event::MappingStart(anchor, tag) => {
                let directive = self.interpret_tag(tag.as_deref(), &location).directive;
                let entries = self.read_map(depth, &mut size)?;
                (anchor, Node::new(location, Value::Map(entries)).with_directive(directive))
            }
            Event::Alias(anchor) => {
                let (node, aliased_size) = self.resolve_alias(anchor, &location)?;
                size = aliased_size;
                (NO_ANCHOR, node)
            }
            // No other event can begin a node, so the parser does not send one here.
            _ => return Err(Stopped),
        };

        self.total_nodes += 1;
        self.total_bytes += NODE_OVERHEAD_BYTES;
        if anchor != NO_ANCHOR {
            // A copy of the node is kept for later aliases, so its memory counts twice.
            self.total_bytes += size.bytes;
        }
        self.check_limits(&node.location, depth + size.levels)?;
        if anchor != NO_ANCHOR {
            self.anchors.insert(anchor, (node.clone(), size));
        }
        Ok((node, size))
    }

    /// Builds the node for a scalar. Warns if it is unquoted and has a character that only looks like a space or quote.
    fn scalar_node(&mut self, text: String, style: ScalarStyle, tag: Option<&Tag>, location: SourceLocation) -> Node {
        let effect = self.interpret_tag(tag, &location);
        let is_unquoted = style == ScalarStyle::Plain && !effect.forces_text;
        if is_unquoted && let Some(lookalike) = find_lookalike_separator(&text) {
            self.problems.warn_at_every_location(&location, format!("this text has {lookalike}"));
        }
        Node::new(location, Value::Scalar(Scalar { text, is_unquoted })).with_directive(effect.directive)
    }

    /// Returns a copy of the node that a YAML alias (`*name`) refers to, and counts the copy towards the file's size
    /// limits.
    fn resolve_alias(&mut self, anchor: usize, location: &SourceLocation) -> Result<(Node, Size), Stopped> {
        // The parser itself refuses undefined anchors. So if the anchor is missing here, its node is still being read,
        // which means that the alias is inside the value that it refers to.
        let Some((node, size)) = self.anchors.get(&anchor).cloned() else {
            let message = "this alias refers to a value that contains it; replace the alias with the value";
            return Err(self.stop(location, message));
        };
        // Count the copy without its root node, because `read_node` counts that one afterwards.
        self.total_nodes += size.nodes - 1;
        self.total_bytes += size.bytes - NODE_OVERHEAD_BYTES;
        Ok((node, size))
    }

    /// Stops the parser if the node at `location` is nested too deeply, or has made the tree too large.
    fn check_limits(&mut self, location: &SourceLocation, deepest_level: usize) -> Result<(), Stopped> {
        if deepest_level > DEPTH_MAX {
            return Err(self.stop(location, TOO_DEEP_MESSAGE));
        }
        if self.total_nodes > NODES_MAX {
            return Err(self.stop(location, "the file grows beyond 100000 values here; use fewer aliases"));
        }
        if self.total_bytes > EXPANDED_BYTES_MAX {
            return Err(self.stop(location, "the file grows beyond 16 MiB with this value; use fewer aliases of it"));
        }
        Ok(())
    }

    /// Reads the next node inside a list or map, and adds its size to `parent_size`. Returns `None` at the end of the
    /// list or map.
    fn read_child(&mut self, parent_depth: usize, parent_size: &mut Size) -> Result<Option<Node>, Stopped> {
        let (event, location) = self.next_event()?;
        if matches!(event, Event::SequenceEnd | Event::MappingEnd) {
            return Ok(None);
        }
        let (child, child_size) = self.read_node(event, location, parent_depth + 1)?;
        parent_size.nodes += child_size.nodes;
        parent_size.bytes += child_size.bytes;
        parent_size.levels = parent_size.levels.max(child_size.levels + 1);
        Ok(Some(child))
    }

    /// Reads the elements of a list, and adds their sizes to `size`.
    fn read_list(&mut self, depth: usize, size: &mut Size) -> Result<Vec<Node>, Stopped> {
        let mut elements = Vec::new();
        while let Some(element) = self.read_child(depth, size)? {
            elements.push(element);
        }
        Ok(elements)
    }

    /// Reads the entries of a map, including those that the merge key `<<` copies from other maps. Adds their sizes to
    /// `size`, and refuses duplicate keys.
    fn read_map(&mut self, depth: usize, size: &mut Size) -> Result<Vec<Entry>, Stopped> {
        let mut entries = Vec::new();
        let mut key_locations: BTreeMap<String, SourceLocation> = BTreeMap::new();
        let mut maps_to_merge = Vec::new();
        while let Some(key_node) = self.read_child(depth, size)? {
            let Some(node) = self.read_child(depth, size)? else { break };
            let location = key_node.location;
            let Value::Scalar(key) = key_node.value else {
                self.problems.refuse(&location, "a key must be a string, not a list or a map");
                continue;
            };
            let is_merge_key = key.is_unquoted && key.text == "<<";
            if is_merge_key {
                match node.value {
                    Value::List(maps) => maps_to_merge.extend(maps),
                    _ => maps_to_merge.push(node),
                }
            } else if let Some(first) = key_locations.get(&key.text) {
                self.problems.refuse(&location, format!("duplicate key `{}`; the first is at {first}", key.text));
            } else {
                key_locations.insert(key.text.clone(), location.clone());
                entries.push(Entry { key: key.text, location, node });
            }
        }

        // Merged entries are added last and only for missing keys, because the map's own entries take priority.
        for source in maps_to_merge {
            let Value::Map(source_entries) = source.value else {
                self.problems
                    .refuse(&source.location, format!("`<<` requires a map, but this is {}", source.type_name()));
                continue;
            };
            for entry in source_entries {
                if !key_locations.contains_key(&entry.key) {
                    key_locations.insert(entry.key.clone(), entry.location.clone());
                    entries.push(entry);
                }
            }
        }
        Ok(entries)
    }

    /// Returns what a tag means for its value. An unsupported tag is reported as an error and has no effect.
    fn interpret_tag(&mut self, tag: Option<&Tag>, location: &SourceLocation) -> TagEffect {
        let mut effect = TagEffect::default();
        let Some(tag) = tag else { return effect };
        match (tag.handle.as_str(), tag.suffix.as_str()) {
            ("!", "reset") => effect.directive = Directive::Reset,
            ("!", "override") => effect.directive = Directive::Override,
            // These are YAML's standard tags, such as `!!str` and `!!int`.
            ("tag:yaml.org,2002:", type_name) => effect.forces_text = type_name == "str",
            // In YAML, a lone `!` marks a scalar as text.
            ("" | "!", "" | "!") => effect.forces_text = true,
            _ => self.problems.refuse(location, "this tag is not supported; only !reset and !override are"),
        }
        effect
    }
}

#[cfg(test)]
#[path = "parse_yaml_tests.rs"]
mod tests;
