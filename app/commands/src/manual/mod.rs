//! Provides the pages of the manual to `wardroom help` and the console. Their source is `assets/manual`.

mod markdown;

pub use markdown::Style;

#[derive(Debug)]
pub struct Page {
    pub name: &'static str,
    markdown: &'static str,
}

macro_rules! pages {
    ($($name:literal),+ $(,)?) => {
        /// Every page, in the order in which a new user needs them.
        pub const PAGES: &[Page] = &[$(Page {
            name: $name,
            markdown: include_str!(concat!("../../../../assets/manual/", $name, ".md")),
        }),+];
    };
}

pages!(
    "start",
    "secrets",
    "rotations",
    "sources",
    "services",
    "programs",
    "machines",
    "stacks",
    "recipes",
    "docker",
    "install",
    "cluster",
    "teams",
    "keys",
    "backups",
    "monitoring",
    "recovery",
    "upgrade",
    "console",
    "lessons",
    "scripting",
    "limits",
    "security",
    "simulation",
    "scope",
);

pub fn page(name: &str) -> Option<&'static Page> {
    PAGES.iter().find(|page| page.name == name)
}

impl Page {
    /// The line below the title: what the page is about, without a full stop.
    pub fn summary(&self) -> &'static str {
        let summary = self.markdown.lines().nth(2).unwrap_or_default();
        summary.trim_end_matches('.')
    }

    /// The page as a terminal of 80 columns shows it.
    pub fn lines(&self) -> Vec<String> {
        markdown::lines(self.markdown)
    }

    pub fn styled_lines(&self, width: usize) -> Vec<Vec<(String, Style)>> {
        markdown::styled_lines(self.markdown, width.min(markdown::WIDTH))
    }
}

/// The names and summaries of all pages, for the help of the command line.
pub fn contents() -> String {
    let line = |page: &Page| format!("  {:<10}  {}\n", page.name, page.summary());
    PAGES.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::collections::BTreeSet;

    use super::*;
    use crate::nouns::grammar;

    #[test]
    fn every_page_has_a_title_and_a_summary_and_fits_a_terminal() {
        for page in PAGES {
            let mut source = page.markdown.lines();
            assert!(source.next().unwrap().starts_with("# "), "{}", page.name);
            assert_eq!(source.next(), Some(""), "{}", page.name);
            let summary = source.next().unwrap();
            assert!(summary.ends_with('.') && summary.len() < 66, "{}: {summary}", page.name);
            assert_eq!(source.next(), Some(""), "{}: one line sums it up", page.name);
            for line in page.lines() {
                assert!(line.len() <= markdown::WIDTH, "{}: too wide: {line}", page.name);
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
    fn readme_lists_every_page() {
        let readme = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../README.md")).unwrap();
        for page in PAGES {
            let row = format!("| [{0}](assets/manual/{0}.md) | {1} |", page.name, page.summary());
            assert!(readme.contains(&row), "README has no row: {row}");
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
