//! Renders the manual's Markdown as plain text: headings, paragraphs, lists, tables, code blocks, inline code, bold
//! text and links. The manual uses no other elements.

use std::fmt::Write;

use super::Section;

/// The width of a console page on a terminal of 80 columns.
pub const WIDTH: usize = 76;
/// The space between two columns of a table.
const GAP: usize = 2;
/// Keeps the words of a command on one line.
const NO_BREAK: char = '\u{a0}';

/// Marks around text with a style. They have no width, and are removed or replaced by colours before a line is shown.
/// A link starts with a character of the private plane at `LINKS`, whose last two bytes are its page and heading.
const CODE: char = '\u{e000}';
const STRONG: char = '\u{e001}';
const END: char = '\u{e002}';
const LINKS: u8 = 0xf;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    Plain,
    Strong,
    Code,
    Link(Section),
}

fn style(mark: char) -> Option<Style> {
    match mark {
        CODE => Some(Style::Code),
        STRONG => Some(Style::Strong),
        END => Some(Style::Plain),
        _ => match u32::from(mark).to_be_bytes() {
            [0, LINKS, page, heading] => Some(Style::Link(Section { page, heading })),
            _ => None,
        },
    }
}

fn link_mark(section: Section) -> char {
    let mark = u32::from_be_bytes([0, LINKS, section.page, section.heading]);
    char::from_u32(mark).expect("every number in a private plane is a character")
}

/// The anchor of each heading, as web sites that render Markdown derive it.
pub fn anchors(markdown: &str) -> Vec<String> {
    let outside_code = markdown.split("\n```").step_by(2);
    let headings = outside_code.flat_map(str::lines).filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        text.chars().filter(|character| character.is_alphanumeric() || "-_".contains(*character)).collect()
    };
    headings.map(anchor).collect()
}

/// The number of columns without the marks. The manual is in ASCII.
fn width(text: &str) -> usize {
    text.chars().filter(|character| style(*character).is_none()).count()
}

pub fn lines(page: &'static str, markdown: &str) -> Vec<String> {
    Renderer { page, width: WIDTH, styled: false }.lines(markdown)
}

pub fn styled_lines(page: &'static str, markdown: &str, width: usize) -> Vec<Vec<(String, Style)>> {
    let lines = Renderer { page, width, styled: true }.lines(markdown).into_iter();
    lines
        .map(|line| {
            let mut parts = vec![(String::new(), Style::Plain)];
            for character in line.chars() {
                match (style(character), parts.last_mut()) {
                    (Some(style), _) => parts.push((String::new(), style)),
                    (None, Some((text, _))) => text.push(character),
                    (None, None) => {}
                }
            }
            parts.retain(|(text, _)| !text.is_empty());
            parts
        })
        .collect()
}

struct Renderer {
    /// The name of the page, for links to its own sections.
    page: &'static str,
    width: usize,
    styled: bool,
}

impl Renderer {
    fn marked(&self, mark: char, text: &str) -> String {
        if self.styled && !text.is_empty() { format!("{mark}{text}{END}") } else { text.to_owned() }
    }

    fn lines(&self, markdown: &str) -> Vec<String> {
        let mut shown = Vec::new();
        let mut source = markdown.lines().peekable();
        while let Some(line) = source.next() {
            if line.starts_with("```") {
                let code = source.by_ref().take_while(|line| !line.starts_with("```"));
                shown.extend(code.map(|line| format!("    {}", self.marked(CODE, line)).trim_end().to_owned()));
            } else if line.starts_with('#') {
                shown.push(self.marked(STRONG, &self.inline(line.trim_start_matches('#').trim())));
            } else if line.starts_with('|') {
                let mut rows = vec![cells(line)];
                while let Some(row) = source.next_if(|next| next.starts_with('|')) {
                    rows.push(cells(row));
                }
                self.table(&rows, &mut shown);
            } else {
                let mut text = line.to_owned();
                while let Some(more) = source.next_if(|next| !text.is_empty() && continues(next)) {
                    text = format!("{text} {}", more.trim());
                }
                // Indents the following lines of a list item to its first word.
                let mark = mark(&text);
                let room = self.width.saturating_sub(2 + mark);
                for (number, line) in wrap(&self.inline(&text[mark..]), room).iter().enumerate() {
                    let mark = if number == 0 { &text[..mark] } else { &"   "[..mark] };
                    shown.push(format!("  {mark}{line}").trim_end().to_owned());
                }
            }
        }
        shown
    }

    /// Removes the markup. In plain text, code keeps its backticks if its end would not be visible without them.
    fn inline(&self, text: &str) -> String {
        let mut plain = String::new();
        for (number, part) in text.split('`').enumerate() {
            let code = || part.chars().map(|letter| if letter == ' ' { NO_BREAK } else { letter }).collect::<String>();
            if number % 2 == 0 {
                let strong = part.split("**").enumerate();
                let strong =
                    strong.map(|(at, part)| if at % 2 == 0 { part.to_owned() } else { self.marked(STRONG, part) });
                plain += &self.links(&strong.collect::<String>());
            } else if self.styled {
                plain += &self.marked(CODE, &code());
            } else if part.contains(' ') || part.chars().all(char::is_alphabetic) {
                plain.push('`');
                plain += &code();
                plain.push('`');
            } else {
                plain += part;
            }
        }
        plain
    }

    /// Replaces `[text](destination)` by `text`.
    fn links(&self, text: &str) -> String {
        let mut plain = String::new();
        let mut rest = text;
        while let Some((before, link)) = rest.split_once('[') {
            let Some((name, (destination, after))) =
                link.split_once("](").and_then(|(name, destination)| Some((name, destination.split_once(')')?)))
            else {
                break;
            };
            plain = plain + before + &self.link(name, destination);
            rest = after;
        }
        plain + rest
    }

    fn link(&self, text: &str, destination: &str) -> String {
        let section = match destination.split_once('#') {
            Some(("", anchor)) => Section::find(self.page, Some(anchor)),
            Some((file, anchor)) => Section::find(file, Some(anchor)),
            None => Section::find(destination, None),
        };
        let Some(section) = section else { return text.to_owned() };
        let page = section.page().name;
        if self.styled {
            self.marked(link_mark(section), text)
        } else if page == self.page || text.to_lowercase().contains(page) {
            text.to_owned()
        } else {
            // Plain text cannot be clicked, so the reader needs the name to type after `wardroom help`.
            format!("{text} (see{NO_BREAK}{page})")
        }
    }

    /// Makes each column as wide as its widest cell. If the table is too wide, wraps the widest column.
    fn table(&self, rows: &[Vec<String>], shown: &mut Vec<String>) {
        let is_rule = |row: &&Vec<String>| row.iter().all(|cell| cell.chars().all(|c| "-: ".contains(c)));
        let rows = rows.iter().filter(|row| !is_rule(row));
        let rows: Vec<Vec<String>> = rows.map(|row| row.iter().map(|cell| self.in_column(cell)).collect()).collect();
        let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
        for row in &rows {
            for (widest, cell) in widths.iter_mut().zip(row) {
                *widest = width(cell).max(*widest);
            }
        }
        while widths.iter().map(|width| width + GAP).sum::<usize>() > self.width {
            match widths.iter_mut().max() {
                Some(widest) if *widest > 1 => *widest -= 1,
                _ => break,
            }
        }
        for row in &rows {
            let cells: Vec<Vec<String>> = row.iter().zip(&widths).map(|(cell, width)| wrap(cell, *width)).collect();
            for number in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
                let mut line = String::new();
                for (cell, widest) in cells.iter().zip(&widths) {
                    let text = cell.get(number).map_or("", String::as_str);
                    let missing = widest.saturating_sub(width(text));
                    let _ = write!(line, "{:GAP$}{text}{:missing$}", "", "");
                }
                shown.push(line.trim_end().to_owned());
            }
        }
    }

    /// Removes the backticks of a cell that contains only code.
    fn in_column(&self, cell: &str) -> String {
        let mut between = cell.split('`').step_by(2);
        if !self.styled && between.all(|text| text.trim_matches([',', ' ']).is_empty()) {
            return cell.replace('`', "");
        }
        self.inline(cell)
    }
}

/// Whether a line continues the paragraph or list item above it.
fn continues(line: &str) -> bool {
    !line.is_empty() && mark(line) == 0 && !["#", "|", "```"].iter().any(|mark| line.starts_with(mark))
}

/// The length of a list marker, such as `- ` or `1. `; 0 for other text.
fn mark(line: &str) -> usize {
    match line.as_bytes() {
        [b'-', b' ', ..] => 2,
        [b'0'..=b'9', b'.', b' ', ..] => 3,
        _ => 0,
    }
}

/// Breaks text into lines. An empty text gives one empty line. A style that goes on in the next line begins there
/// again.
fn wrap(text: &str, room: usize) -> Vec<String> {
    let mut wrapped = vec![String::new()];
    let mut open = None;
    for word in text.split(' ').filter(|word| !word.is_empty()) {
        let line = wrapped.last_mut().expect("there is at least one line");
        if line.is_empty() {
            line.push_str(word);
        } else if width(line) + 1 + width(word) <= room {
            line.push(' ');
            line.push_str(word);
        } else {
            line.extend(open.map(|_| END));
            wrapped.push(open.into_iter().chain(word.chars()).collect());
        }
        let last = word.chars().rfind(|character| style(*character).is_some());
        open = last.map_or(open, |mark| (mark != END).then_some(mark));
    }
    wrapped.iter().map(|line| line.replace(NO_BREAK, " ")).collect()
}

fn cells(row: &str) -> Vec<String> {
    let inner = row.trim().trim_matches('|');
    // `\|` stands for a bar inside a cell.
    let cells = inner.replace("\\|", "\0");
    cells.split('|').map(|cell| cell.trim().replace('\0', "|")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markdown_becomes_plain_text() {
        let source = "\
# Secrets

A secret has **versions**; see [rotations](rotations.md) and
`--plan`. A long command such as `wardroom secret create db_password -` stays on one line.

- one `value`
- another item, which is so long that it goes on below its first word, and not below the dash

1. first
2. second

```
wardroom secret ls    # all of them
```

| code | meaning |
|---|---|
| `0` | done |
| `wardroom run`, `run` | `a` or b |
";
        let expected = "\
Secrets

  A secret has versions; see rotations and --plan. A long command such as
  `wardroom secret create db_password -` stays on one line.

  - one `value`
  - another item, which is so long that it goes on below its first word, and
    not below the dash

  1. first
  2. second

    wardroom secret ls    # all of them

  code               meaning
  0                  done
  wardroom run, run  `a` or b";
        assert_eq!(lines("secrets", source).join("\n"), expected);
    }

    #[test]
    fn a_plain_link_names_its_page_unless_its_text_does() {
        let shown = lines("secrets", "[Keys](keys.md), [autolock](keys.md), [above](#secrets), [code](../x.md)");
        assert_eq!(shown, ["  Keys, autolock (see keys), above, code"]);
    }

    #[test]
    fn comments_in_code_are_not_headings() {
        let source = "# A page\n\n```sh\n# a comment\n```\n\n## Import `.env` files, by hand\n";
        assert_eq!(anchors(source), ["a-page", "import-env-files-by-hand"]);
    }

    #[test]
    fn styles_go_on_in_the_next_line() {
        let shown = styled_lines("secrets", "See [the page about keys](keys.md), `a b` and **this**.", 20);
        let keys = Section::find("keys.md", None).expect("the manual has this page");
        let line = |parts: &[(&str, Style)]| -> Vec<(String, Style)> {
            parts.iter().map(|(text, style)| ((*text).to_owned(), *style)).collect()
        };
        let expected = [
            line(&[("  See ", Style::Plain), ("the page about", Style::Link(keys))]),
            line(&[
                ("  ", Style::Plain),
                ("keys", Style::Link(keys)),
                (", ", Style::Plain),
                ("a b", Style::Code),
                (" and", Style::Plain),
            ]),
            line(&[("  ", Style::Plain), ("this", Style::Strong), (".", Style::Plain)]),
        ];
        assert_eq!(shown, expected);
    }

    #[test]
    fn the_widest_column_of_a_table_wraps() {
        let long = "word ".repeat(30);
        let shown = lines("secrets", &format!("| a | {long} | z |"));
        assert_eq!(shown.len(), 3, "{shown:#?}");
        assert!(shown.iter().all(|line| line.len() <= WIDTH), "{shown:#?}");
        assert!(shown[0].ends_with("  z"), "{shown:#?}");
    }
}
