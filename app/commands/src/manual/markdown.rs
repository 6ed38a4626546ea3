//! Renders the manual's Markdown as plain text: headings, paragraphs, lists, tables, code blocks, inline code, bold
//! text and links. The manual uses no other elements.

use super::Section;

/// The width of a console page on a terminal of 80 columns.
pub const WIDTH: usize = 76;
/// The space between two columns of a table.
const GAP: usize = 2;
/// The indentation of paragraphs and list items.
const INDENT: &str = "  ";
/// A non-breaking space. It replaces the spaces in inline code, so that a command isn't wrapped across lines.
const NO_BREAK: char = '\u{a0}';

// While a page is rendered, styles are encoded in its text as marks, which are characters from Unicode's private use
// areas. They have no width, and `styled_lines` converts them to `Style` values.
const CODE_MARK: char = '\u{e000}';
const STRONG_MARK: char = '\u{e001}';
/// The invisible character that we put in rendered text to end a style, such as bold.
const END_MARK: char = '\u{e002}';
/// The Unicode plane (a private use area) of the marks that start a link. The two low bytes of such a character hold
/// the link's destination: the index of the page, and the index of the heading.
const LINK_PLANE: u8 = 0xf;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    Plain,
    Strong,
    Code,
    Link(Section),
}

/// If `mark` is one of the private use characters that encode a style, returns that style. Returns `None` for an
/// ordinary character.
fn style_of_mark(mark: char) -> Option<Style> {
    match mark {
        CODE_MARK => Some(Style::Code),
        STRONG_MARK => Some(Style::Strong),
        END_MARK => Some(Style::Plain),
        // The mark of a link holds the link's destination in the two low bytes of its code point.
        _ => match u32::from(mark).to_be_bytes() {
            [0, LINK_PLANE, page, heading] => Some(Style::Link(Section { page, heading })),
            _ => None,
        },
    }
}

/// Returns the private use character that marks the start of a link to `section`.
fn link_mark(section: Section) -> char {
    let mark = u32::from_be_bytes([0, LINK_PLANE, section.page, section.heading]);
    char::from_u32(mark).expect("every number in a private plane is a character")
}

/// Returns the anchor of each heading on a page.
pub fn anchors(markdown: &str) -> Vec<String> {
    // Every second part is a code block, in which `#` starts a comment instead of a heading.
    let outside_code = markdown.split("\n```").step_by(2);
    outside_code.flat_map(str::lines).filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// Derives the anchor of a heading in the same way as web sites that render Markdown.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|character| character.is_alphanumeric() || "-_".contains(*character)).collect()
}

/// Returns the width of a text in terminal columns. The characters that mark styles take no space. Every other
/// character takes one column, since the manual is written in ASCII.
fn width(text: &str) -> usize {
    text.chars().filter(|character| style_of_mark(*character).is_none()).count()
}

/// Renders a page of the manual as lines of plain text. `page` is the page's name.
pub fn lines(page: &'static str, markdown: &str) -> Vec<String> {
    Renderer { page, width: WIDTH, styled: false }.render(markdown)
}

/// Renders a page as lines that consist of spans of text, each with its style.
pub fn styled_lines(page: &'static str, markdown: &str, width: usize) -> Vec<Vec<(String, Style)>> {
    let lines = Renderer { page, width, styled: true }.render(markdown);
    lines.iter().map(|line| split_at_marks(line)).collect()
}

/// Splits a line at the characters that mark a change of style. Returns each non-empty span of text with its style.
fn split_at_marks(line: &str) -> Vec<(String, Style)> {
    let mut spans = vec![(String::new(), Style::Plain)];
    for character in line.chars() {
        if let Some(style) = style_of_mark(character) {
            spans.push((String::new(), style));
        } else if let Some((text, _)) = spans.last_mut() {
            text.push(character);
        }
    }
    spans.retain(|(text, _)| !text.is_empty());
    spans
}

struct Renderer {
    /// The name of the page, for links to its own sections.
    page: &'static str,
    width: usize,
    styled: bool,
}

impl Renderer {
    /// Surrounds `text` with the characters that start and end a style. For plain text output, returns `text`
    /// unchanged.
    fn with_style(&self, mark: char, text: &str) -> String {
        if self.styled && !text.is_empty() { format!("{mark}{text}{END_MARK}") } else { text.to_owned() }
    }

    /// Renders a whole page, block by block, and returns its lines.
    fn render(&self, markdown: &str) -> Vec<String> {
        let mut output = Vec::new();
        let mut source = markdown.lines().peekable();
        while let Some(line) = source.next() {
            if line.starts_with("```") {
                let code = source.by_ref().take_while(|line| !line.starts_with("```"));
                output
                    .extend(code.map(|line| format!("    {}", self.with_style(CODE_MARK, line)).trim_end().to_owned()));
            } else if line.starts_with('#') {
                let heading = self.render_inline(line.trim_start_matches('#').trim());
                output.push(self.with_style(STRONG_MARK, &heading));
            } else if line.starts_with('|') {
                let mut rows = vec![split_cells(line)];
                while let Some(row) = source.next_if(|next| next.starts_with('|')) {
                    rows.push(split_cells(row));
                }
                self.render_table(&rows, &mut output);
            } else {
                let mut text = line.to_owned();
                let is_blank = line.is_empty();
                while !is_blank && let Some(continuation) = source.next_if(|next| continues_paragraph(next)) {
                    text = format!("{text} {}", continuation.trim());
                }
                self.render_paragraph(&text, &mut output);
            }
        }
        output
    }

    /// Wraps a paragraph or list item. The later lines of a list item are aligned with its first word.
    fn render_paragraph(&self, text: &str, output: &mut Vec<String>) {
        let (marker, body) = text.split_at(list_marker_len(text));
        let blank_marker = " ".repeat(marker.len());
        let body_width = self.width.saturating_sub(INDENT.len() + marker.len());
        for (index, line) in wrap(&self.render_inline(body), body_width).iter().enumerate() {
            let prefix = if index == 0 { marker } else { &blank_marker };
            output.push(format!("{INDENT}{prefix}{line}").trim_end().to_owned());
        }
    }

    /// Renders the inline code, bold text and links within a text.
    fn render_inline(&self, text: &str) -> String {
        let mut rendered = String::new();
        for (index, part) in text.split('`').enumerate() {
            let is_code = index % 2 == 1;
            rendered += &if is_code { self.render_code(part) } else { self.render_links(&self.render_bold(part)) };
        }
        rendered
    }

    /// Renders inline code. In plain text, it keeps its backticks if it could otherwise be mistaken for prose.
    fn render_code(&self, code: &str) -> String {
        let unbreakable: String = code.chars().map(|letter| if letter == ' ' { NO_BREAK } else { letter }).collect();
        if self.styled {
            self.with_style(CODE_MARK, &unbreakable)
        } else if code.contains(' ') || code.chars().all(char::is_alphabetic) {
            format!("`{unbreakable}`")
        } else {
            unbreakable
        }
    }

    /// Replaces each pair of `**` with the marks for bold text. In plain text, the asterisks are just removed.
    fn render_bold(&self, text: &str) -> String {
        let mut rendered = String::new();
        for (index, part) in text.split("**").enumerate() {
            let is_bold = index % 2 == 1;
            if is_bold {
                rendered += &self.with_style(STRONG_MARK, part);
            } else {
                rendered += part;
            }
        }
        rendered
    }

    /// Renders each `[label](destination)` in the text.
    fn render_links(&self, text: &str) -> String {
        let mut rendered = String::new();
        let mut unread = text;
        while let Some((before, link)) = unread.split_once('[')
            && let Some((label, after_label)) = link.split_once("](")
            && let Some((destination, after)) = after_label.split_once(')')
        {
            rendered += before;
            rendered += &self.render_link(label, destination);
            unread = after;
        }
        rendered + unread
    }

    /// Renders one link. A link to anything outside the manual becomes ordinary text.
    fn render_link(&self, text: &str, destination: &str) -> String {
        let section = match destination.split_once('#') {
            Some(("", anchor)) => Section::find(self.page, Some(anchor)),
            Some((file, anchor)) => Section::find(file, Some(anchor)),
            None => Section::find(destination, None),
        };
        let Some(section) = section else { return text.to_owned() };
        let page = section.page().name;
        if self.styled {
            self.with_style(link_mark(section), text)
        } else if page == self.page || text.to_lowercase().contains(page) {
            text.to_owned()
        } else {
            // Plain text cannot be clicked, so the reader needs the name to type after `wardroom help`.
            format!("{text} (see{NO_BREAK}{page})")
        }
    }

    /// Lays out the rows of a table in aligned columns, and wraps the cells that do not fit.
    fn render_table(&self, rows: &[Vec<String>], output: &mut Vec<String>) {
        let rows: Vec<Vec<String>> = rows
            .iter()
            .filter(|row| !is_separator_row(row))
            .map(|row| row.iter().map(|cell| self.render_cell(cell)).collect())
            .collect();
        let widths = self.column_widths(&rows);

        for row in &rows {
            let cells: Vec<Vec<String>> = row.iter().zip(&widths).map(|(cell, width)| wrap(cell, *width)).collect();
            let height = cells.iter().map(Vec::len).max().unwrap_or(0);
            for line_index in 0..height {
                let mut line = String::new();
                for (cell_lines, column_width) in cells.iter().zip(&widths) {
                    let text = cell_lines.get(line_index).map_or_default(String::as_str);
                    line += &" ".repeat(GAP);
                    line += text;
                    line += &" ".repeat(column_width.saturating_sub(width(text)));
                }
                output.push(line.trim_end().to_owned());
            }
        }
    }

    /// Makes each column as wide as its widest cell, and then narrows the widest columns until the table fits the page.
    fn column_widths(&self, rows: &[Vec<String>]) -> Vec<usize> {
        let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
        for row in rows {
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
        widths
    }

    /// Renders a table cell. In plain text, a cell that contains only code needs no backticks.
    fn render_cell(&self, cell: &str) -> String {
        let mut outside_code = cell.split('`').step_by(2);
        let is_only_code = outside_code.all(|text| text.trim_matches([',', ' ']).is_empty());
        if is_only_code && !self.styled { cell.replace('`', "") } else { self.render_inline(cell) }
    }
}

/// Whether this is the row of dashes below the headings of a table.
fn is_separator_row(row: &[String]) -> bool {
    row.iter().all(|cell| cell.chars().all(|character| "-: ".contains(character)))
}

/// Whether a line continues the paragraph or list item above it.
fn continues_paragraph(line: &str) -> bool {
    let starts_block = ["#", "|", "```"].iter().any(|prefix| line.starts_with(prefix));
    !line.is_empty() && list_marker_len(line) == 0 && !starts_block
}

/// Returns the length of the list marker at the start of a line, such as `- ` or `1. `, or 0 if there is none.
fn list_marker_len(line: &str) -> usize {
    match line.as_bytes() {
        [b'-', b' ', ..] => 2,
        [b'0'..=b'9', b'.', b' ', ..] => 3,
        _ => 0,
    }
}

/// Breaks text into lines of at most `max_width` columns. An empty text gives one empty line. A style that spans a line
/// break is ended before the break and started again after it.
fn wrap(text: &str, max_width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    // The character that started the style in effect, or `None` in plain text.
    let mut active_mark = None;
    for word in text.split(' ').filter(|word| !word.is_empty()) {
        let line = lines.last_mut().expect("there is at least one line");
        if line.is_empty() {
            line.push_str(word);
        } else if width(line) + 1 + width(word) <= max_width {
            line.push(' ');
            line.push_str(word);
        } else if let Some(mark) = active_mark {
            line.push(END_MARK);
            lines.push(format!("{mark}{word}"));
        } else {
            lines.push(word.to_owned());
        }

        let last_mark_in_word = word.chars().rfind(|character| style_of_mark(*character).is_some());
        match last_mark_in_word {
            Some(END_MARK) => active_mark = None,
            Some(mark) => active_mark = Some(mark),
            None => {}
        }
    }
    // The non-breaking spaces have kept their words on one line, and can now become ordinary spaces.
    lines.iter().map(|line| line.replace(NO_BREAK, " ")).collect()
}

/// Splits one row of a Markdown table into its trimmed cells.
fn split_cells(row: &str) -> Vec<String> {
    let inner = row.trim().trim_matches('|');
    // `\|` stands for a bar inside a cell. Replace it with NUL while we split at the other bars.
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
