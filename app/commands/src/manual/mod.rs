//! Provides the pages of the manual to `wardroom help` and the console. Their source is `assets/manual`.

mod markdown;

use std::fmt::Write;

pub use markdown::Style;

#[derive(Debug)]
pub struct Page {
    pub name: &'static str,
    /// The heading under which the table of contents lists the page.
    group: &'static str,
    markdown: &'static str,
}

macro_rules! pages {
    ($($group:literal: $($name:literal),+;)+) => {
        /// Every page, in the order of the table of contents.
        pub const PAGES: &[Page] = &[$($(Page {
            name: $name,
            group: $group,
            markdown: include_str!(concat!("../../../../assets/manual/", $name, ".md")),
        }),+),+];
    };
}

pages! {
    "Start here": "start", "concepts", "install", "console";
    "Secrets": "secrets", "rotations", "sources", "databases", "certificates", "hooks", "leaks";
    "Delivery": "machines", "services", "stacks", "programs", "ci", "webapp";
    "Docker": "docker", "sync", "docker-api";
    "Operation": "cluster", "teams", "keys", "backups", "monitoring", "upgrade", "recovery";
    "Training": "lessons", "lesson-format";
    "Reference": "scripting", "limits", "security", "known-issues", "scope";
}

/// Page names that earlier releases print in their messages, each with the page that now answers for it.
const ALIASES: [(&str, &str); 3] = [("image", "install"), ("recipes", "concepts"), ("simulation", "security")];

/// The width of the column of page names in a table of contents, with the gap after it.
pub const NAME_WIDTH: usize = 15;

/// The section that a link leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Section {
    /// The index in [`PAGES`].
    page: u8,
    /// The index among the page's headings. The title is 0.
    heading: u8,
}

impl Section {
    /// Resolves the destination of a Markdown link, such as `keys.md` or `keys.md#rotate-keys`.
    pub fn find(file: &str, anchor: Option<&str>) -> Option<Self> {
        let page = PAGES.iter().position(|page| page.name == file.trim_end_matches(".md"))?;
        let heading = match anchor {
            Some(anchor) => markdown::anchors(PAGES[page].markdown).iter().position(|heading| heading == anchor)?,
            None => 0, // the page's title
        };
        Some(Self { page: page.try_into().ok()?, heading: heading.try_into().ok()? })
    }

    pub fn page(self) -> &'static Page {
        &PAGES[usize::from(self.page)]
    }

    /// Returns the index of the line with the section's heading, when the page is rendered at this width.
    pub fn line(self, width: usize) -> usize {
        let lines = self.page().styled_lines(width);
        let mut heading_indexes = (0..lines.len()).filter(|index| is_heading(&lines[*index]));
        heading_indexes.nth(usize::from(self.heading)).unwrap_or(0)
    }
}

/// Whether a rendered line is a heading. Headings are the only lines that are not indented.
fn is_heading(spans: &[(String, Style)]) -> bool {
    spans.first().is_some_and(|(text, _)| !text.starts_with(' '))
}

/// Returns the page with this name or alias.
pub fn page(name: &str) -> Option<&'static Page> {
    let name = match ALIASES.iter().find(|(alias, _)| *alias == name) {
        Some((_, page_name)) => page_name,
        None => name,
    };
    PAGES.iter().find(|page| page.name == name)
}

impl Page {
    /// Returns what the page is about, without a full stop. That is its third line, after the title and a blank line.
    pub fn summary(&self) -> &'static str {
        let summary = self.markdown.lines().nth(2).unwrap_or_default();
        summary.trim_end_matches('.')
    }

    /// Renders the page as plain text for a terminal of 80 columns.
    pub fn lines(&self) -> Vec<String> {
        markdown::lines(self.name, self.markdown)
    }

    pub fn styled_lines(&self, width: usize) -> Vec<Vec<(String, Style)>> {
        markdown::styled_lines(self.name, self.markdown, width.min(markdown::WIDTH))
    }
}

/// Returns the heading and the pages of each group.
pub fn groups() -> impl Iterator<Item = (&'static str, &'static [Page])> {
    PAGES.chunk_by(|one, next| one.group == next.group).map(|pages| (pages[0].group, pages))
}

/// The names and summaries of all pages, for the help of the command line.
pub fn contents() -> String {
    let mut text = String::new();
    for (heading, pages) in groups() {
        let _ = writeln!(text, "{heading}:");
        for page in pages {
            let _ = writeln!(text, "  {:<NAME_WIDTH$}{}", page.name, page.summary());
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;
    use crate::nouns::grammar;

    #[test]
    fn every_page_has_a_title_and_a_summary_and_fits_a_terminal() {
        for page in PAGES {
            let mut source = page.markdown.lines();
            assert!(source.next().unwrap().starts_with("# "), "{}", page.name);
            assert_eq!(source.next(), Some(""), "{}", page.name);
            let summary = source.next().unwrap();
            assert!(summary.ends_with('.') && summary.len() < 61, "{}: {summary}", page.name);
            assert_eq!(source.next(), Some(""), "{}: one line sums it up", page.name);
            // What a command prints is shown as it is, however wide.
            let transcripts = page.markdown.split("```").filter(|block| block.starts_with("console"));
            let printed: Vec<&str> = transcripts.flat_map(str::lines).filter(|line| !line.starts_with('$')).collect();
            for line in page.lines() {
                let fits = line.len() <= markdown::WIDTH || printed.contains(&line.trim_start());
                assert!(fits, "{}: too wide: {line}", page.name);
                assert!(line.is_ascii(), "{}: a plain terminal cannot show: {line}", page.name);
            }
        }
    }

    #[test]
    fn every_file_of_the_manual_is_a_page() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../assets/manual");
        let files = std::fs::read_dir(folder).unwrap();
        let files: BTreeSet<String> = files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
        let pages: BTreeSet<String> = PAGES.iter().map(|page| format!("{}.md", page.name)).collect();
        assert_eq!(files, pages);
    }

    #[test]
    fn every_page_name_of_earlier_releases_still_has_a_page() {
        let names = "start webapp sources programs ci leaks machines stacks docker recipes install image cluster teams \
                     keys backups monitoring upgrade recovery lessons secrets rotations services console scripting \
                     limits security simulation scope";
        for name in names.split_whitespace() {
            assert!(page(name).is_some(), "{name}");
        }
    }

    #[test]
    fn readme_lists_every_page() {
        let readme = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../README.md")).unwrap();
        for page in PAGES {
            let row = format!("| [{0}](assets/manual/{0}.md) | {1} |", page.name, page.summary());
            assert!(readme.contains(&row), "README has no row: {row}");
        }
    }

    #[test]
    fn every_link_leads_to_a_page_and_a_section_that_exist() {
        let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        let readme = std::fs::read_to_string(root.join("README.md")).unwrap();
        let texts = PAGES.iter().map(|page| (page.name, page.markdown, root.join("assets/manual")));
        let mut broken = Vec::new();
        for (name, text, directory) in texts.chain([("README", readme.as_str(), root.to_owned())]) {
            for link in text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0)) {
                let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
                let linked = match file {
                    "" => Ok(text.to_owned()),
                    file => std::fs::read_to_string(directory.join(file)),
                };
                let has_anchor = |text: String| markdown::anchors(&text).iter().any(|known| known == anchor);
                if !linked.is_ok_and(|text| anchor.is_empty() || has_anchor(text)) {
                    broken.push(format!("{name}: {link}"));
                }
            }
        }
        assert!(broken.is_empty(), "{broken:#?}");
    }

    #[test]
    fn every_section_is_found_at_its_heading() {
        for page in PAGES {
            let lines = page.styled_lines(60);
            for anchor in markdown::anchors(page.markdown) {
                let line = Section::find(page.name, Some(&anchor)).unwrap().line(60);
                let heading: String = lines[line].iter().map(|(text, _)| text.as_str()).collect();
                assert_eq!(markdown::anchors(&format!("# {heading}")), [anchor], "{}", page.name);
            }
        }
    }

    #[test]
    fn no_page_has_the_name_of_a_command() {
        let parser = grammar::parser();
        for page in PAGES {
            assert!(parser.find_subcommand(page.name).is_none(), "{}", page.name);
        }
    }
}
