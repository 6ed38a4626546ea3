//! Defines the colours and symbols of the console. A tone says what a piece of text means, and the theme decides how
//! it looks. Every state also has a label or a symbol, so no meaning depends on colour alone.

use ratatui::buffer::Buffer;
use ratatui::style::{Color, Modifier, Style};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Plain,
    /// Names and titles.
    Strong,
    /// Explanations and times.
    Dim,
    Heading,
    /// Separator lines, and the branches of trees.
    Line,
    /// The focus, running work and the leader.
    Accent,
    /// A key that the user can press.
    Key,
    Good,
    Warning,
    Bad,
    /// Text that matches the user's search.
    Hit,
    /// This and the next three tones only tell things apart, such as the tasks in a log. Their colours mean no state.
    FirstSeries,
    SecondSeries,
    ThirdSeries,
    FourthSeries,
}

/// A background colour for a small label or box that shows a state. A symbol on it shows the same state, so that
/// nothing is lost without colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tint {
    Accent,
    Good,
    Warning,
    Bad,
    /// A field of a form that does not have the focus.
    Field,
}

/// The colours that the terminal supports, and its background.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Colours {
    /// 256 colours on a dark background.
    #[default]
    Dark,
    /// 256 colours on a light background.
    Light,
    /// 16 colours on a dark background.
    DarkBasic,
    /// 16 colours on a light background.
    LightBasic,
    /// No colours (`NO_COLOR`): only bold, dim and reverse.
    None,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Theme {
    colours: Colours,
    /// Whether the terminal supports 24-bit RGB colours.
    has_rgb: bool,
    /// Whether the terminal can only show ASCII.
    pub is_ascii: bool,
}

impl Theme {
    /// Creates a theme with 16 colours, or with more if the values of `TERM` or `COLORTERM` announce them.
    pub fn new(is_light: bool, term: &str, colorterm: &str) -> Self {
        let has_256_colours =
            term.contains("256") || term.contains("direct") || term.contains("kitty") || !colorterm.is_empty();
        let colours = match (is_light, has_256_colours) {
            (false, true) => Colours::Dark,
            (true, true) => Colours::Light,
            (false, false) => Colours::DarkBasic,
            (true, false) => Colours::LightBasic,
        };
        Self { colours, has_rgb: matches!(colorterm, "truecolor" | "24bit"), is_ascii: false }
    }

    pub fn without_colours() -> Self {
        Self { colours: Colours::None, ..Self::default() }
    }

    #[must_use]
    pub fn in_ascii(self, is_ascii: bool) -> Self {
        Self { is_ascii, ..self }
    }

    /// Returns the style of a tone. If the terminal has no colour for the tone, dim or bold text stands in for it.
    pub fn style(self, tone: Tone) -> Style {
        let style = match tone {
            Tone::Strong | Tone::Key => Style::new().add_modifier(Modifier::BOLD),
            Tone::Hit => Style::new().add_modifier(Modifier::BOLD | Modifier::UNDERLINED),
            _ => Style::new(),
        };
        match (self.colour(tone), tone) {
            (Some(colour), _) => style.fg(colour),
            (None, Tone::Dim | Tone::Heading | Tone::Line) => style.add_modifier(Modifier::DIM),
            (None, Tone::Bad | Tone::Warning) => style.add_modifier(Modifier::BOLD),
            (None, _) => style,
        }
    }

    /// Returns the tone's colour, or `None` for the terminal's default. Each tone has a palette index for a dark
    /// background, one for a light background, and possibly a fallback for terminals with 16 colours.
    fn colour(self, tone: Tone) -> Option<Color> {
        // Yellow is hard to read on a light background.
        let yellow = if self.colours == Colours::LightBasic { Color::Magenta } else { Color::Yellow };
        match tone {
            Tone::Plain | Tone::Strong => None,
            Tone::Dim => self.pick_colour(247, 241, None),
            Tone::Heading => self.pick_colour(248, 240, None),
            Tone::Line => self.pick_colour(240, 250, None),
            Tone::Accent | Tone::Key => self.pick_colour(80, 23, Some(Color::Cyan)),
            Tone::Good => self.pick_colour(114, 22, Some(Color::Green)),
            Tone::Warning | Tone::Hit => self.pick_colour(221, 94, Some(yellow)),
            Tone::Bad => self.pick_colour(210, 124, Some(Color::LightRed)),
            Tone::FirstSeries => self.pick_colour(111, 25, Some(Color::Cyan)),
            Tone::SecondSeries => self.pick_colour(183, 91, Some(Color::Magenta)),
            Tone::ThirdSeries => self.pick_colour(216, 58, Some(yellow)),
            Tone::FourthSeries => self.pick_colour(115, 23, Some(Color::Green)),
        }
    }

    /// Picks the variant of a colour that suits the terminal. `on_dark` and `on_light` are indexes into the 256-colour
    /// palette, and `basic` is for terminals with 16 colours.
    fn pick_colour(self, on_dark: u8, on_light: u8, basic: Option<Color>) -> Option<Color> {
        match self.colours {
            Colours::Dark => Some(Color::Indexed(on_dark)),
            Colours::Light => Some(Color::Indexed(on_light)),
            Colours::DarkBasic | Colours::LightBasic => basic,
            Colours::None => None,
        }
    }

    /// Returns the style of a tinted background. The 256-colour palette has no subtle dark colours, so a dark terminal
    /// without RGB gets coloured text on grey instead. A terminal with fewer colours gets no tint.
    pub fn tint(self, tint: Tint) -> Style {
        const DARK_GREY: Color = Color::Indexed(235);
        let (tone, dark_rgb, light_rgb, light_index) = match tint {
            Tint::Accent => (Tone::Accent, 0x0017_424a, 0x00cd_eeee, 195),
            Tint::Good => (Tone::Good, 0x0020_402a, 0x00d5_f0da, 194),
            Tint::Warning => (Tone::Warning, 0x004a_3f17, 0x00f8_ecc2, 230),
            Tint::Bad => (Tone::Bad, 0x0054_232a, 0x00fb_d9dc, 224),
            Tint::Field => return Style { bg: self.selected().bg, ..Style::new() },
        };
        match self.colours {
            Colours::Dark if self.has_rgb => Style::new().bg(Color::from_u32(dark_rgb)),
            Colours::Dark => self.style(tone).bg(DARK_GREY),
            Colours::Light if self.has_rgb => Style::new().bg(Color::from_u32(light_rgb)),
            Colours::Light => Style::new().bg(Color::Indexed(light_index)),
            _ => Style::new(),
        }
    }

    /// The style of the selected row. The row keeps its colours.
    pub fn selected(self) -> Style {
        match self.colours {
            Colours::Dark => Style::new().bg(Color::Indexed(236)),
            Colours::Light => Style::new().bg(Color::Indexed(254)),
            _ => Style::new().add_modifier(Modifier::REVERSED),
        }
    }
}

/// The symbols that the console draws. Each character is one column wide, and has an ASCII replacement.
pub mod symbol {
    pub const LEADER: &str = "★";
    pub const GOOD: &str = "●";
    /// Marks a value that was copied to a Docker Swarm. We have only Docker's word for it, and cannot verify the copy.
    pub const UNVERIFIED: &str = "□";
    pub const UNKNOWN: &str = "?";
    pub const WAITING: &str = "○";
    pub const UNDER_WAY: &str = "◐";
    pub const BAD: &str = "✕";
    pub const WARNING: &str = "▲";
    pub const KEY: &str = "◆";
    pub const NOTHING: &str = "·";
    /// The characters of a progress bar. `FULL` and `EMPTY` are its cells, `END` closes a finished bar, and `NOW` is
    /// the tip of one that is still growing.
    pub const FULL: char = '━';
    pub const EMPTY: char = '─';
    pub const END: char = '╸';
    pub const NOW: char = '▶';
    pub const RULE: char = '─';
    pub const FOCUS: char = '▌';
    pub const BRANCH: &str = "├─ ";
    pub const LAST_BRANCH: &str = "╰─ ";
    pub const INTO: &str = "›";
    pub const ASCENDING: &str = "↑";
    pub const DESCENDING: &str = "↓";
    /// A line from which a branch leaves downwards.
    pub const BRANCH_DOWN: char = '┬';
    pub const MARK: &str = "✓";
    pub const MORE: char = '…';
    /// The arrow from the old value of a setting to its new value.
    pub const TO: &str = "─▶";
    pub const RENEWED: &str = "↻";
    pub const TIMES: &str = "×";
    pub const DESTROYED_KEY: &str = "◇";
    pub const HIDDEN: &str = "•";
    pub const LEFT: &str = "◀";
    pub const RIGHT: &str = "▶";
    pub const DOWN: &str = "▼";
    pub const ARROW: &str = "→";
    pub const FIELD_EDGES: [&str; 2] = ["▏", "▕"];
    pub const VERTICAL: &str = "│";
    /// The dashed line for a network connection that is down.
    pub const BROKEN_RULE: char = '╌';
    pub const BROKEN_VERTICAL: &str = "╎";
    /// The corners of a box, clockwise from the top left.
    pub const CORNERS: [&str; 4] = ["╭", "╮", "╯", "╰"];
    /// The symbols for drawing the Raft log. `ENTRY` is the compact symbol for an entry. The next three are for entries
    /// that are committed, not yet committed, and compacted into a snapshot.
    pub const ENTRY: &str = "■";
    pub const COMMITTED: &str = "█";
    pub const UNCOMMITTED: &str = "░";
    pub const SNAPSHOT: &str = "▒";
    /// The bars of a sparkline, from zero to the highest value.
    pub const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

    /// Returns the box-drawing character whose lines reach the given sides of a cell, such as `├` for up, down and
    /// right.
    #[expect(clippy::fn_params_excessive_bools, reason = "a cell has four sides")]
    pub fn joint(up: bool, down: bool, left: bool, right: bool) -> char {
        match (up, down, left, right) {
            (true, true, true, true) => '┼',
            (true, true, true, false) => '┤',
            (true, true, false, true) => '├',
            (true, false, true, true) => '┴',
            (true, false, true, false) => '╯',
            (true, false, false, true) => '╰',
            (false, true, true, true) => '┬',
            (false, true, true, false) => '╮',
            (false, true, false, true) => '╭',
            (_, _, false, false) => '│',
            (false, false, _, _) => '─',
        }
    }
}

/// All symbols. The ASCII replacement of each is at the same index in `ASCII`.
const SYMBOLS: &str = "★●○◐✕▲◆·━─╸▶▌├╰│›↑↓╭╮┴┬┼✓…×↻▁▂▃▄▅▆▇█◇•◀▼→╌╎╯■░▒┤□▏▕";
const ASCII: &str = "**o~x!#.=-|>||`|>^v++++++~x@_.:-=+*#o*<v>.:'#:%|=[]";

/// Replaces the symbols in a frame with ASCII characters, for a terminal that can show nothing else.
pub fn to_ascii(frame: &mut Buffer) {
    for cell in &mut frame.content {
        // Most cells are blank or text, and need no search.
        if cell.symbol().is_ascii() {
            continue;
        }
        let drawn_symbol = cell.symbol().chars().next();
        let mut replacements = SYMBOLS.chars().zip(ASCII.chars());
        if let Some((_, ascii)) = replacements.find(|(symbol, _)| Some(*symbol) == drawn_symbol) {
            cell.set_char(ascii);
        }
    }
}

/// Whether the terminal can only show ASCII, judging by `TERM` and the locale. `locales` has the values of `LC_ALL`,
/// `LC_CTYPE` and `LANG`, and the first that is not empty counts. Its spelling may vary (`en_US.UTF-8`, `en_us.utf8`).
pub fn wants_ascii(term: Option<&str>, locales: [Option<&str>; 3]) -> bool {
    let term = term.unwrap_or_default();
    if term.is_empty() || term == "linux" || term == "dumb" || term.starts_with("vt") {
        return true;
    }
    let locale =
        locales.into_iter().flatten().find(|locale| !locale.is_empty()).unwrap_or_default().to_ascii_lowercase();
    !(locale.contains("utf-8") || locale.contains("utf8"))
}

/// Whether the value of `COLORFGBG`, such as `0;15`, describes a light background. Its last number is the background's
/// ANSI colour, of which 7 and those above 8 are light. Returns `None` if there is no such number.
pub fn is_light(colorfgbg: &str) -> Option<bool> {
    let background: u8 = colorfgbg.rsplit(';').next()?.parse().ok()?;
    Some(background == 7 || background > 8)
}

/// Whether the terminal's reply about its background colour, such as `rgb:ffff/ffff/ffff`, describes a light colour.
/// Only the first two hex digits of each channel count. Returns `None` if the reply cannot be parsed.
pub fn is_light_reply(reply: &str) -> Option<bool> {
    let (_, rgb) = reply.split_once("rgb:")?;
    let channels: Vec<u32> = rgb.split('/').filter_map(|hex| u32::from_str_radix(hex.get(..2)?, 16).ok()).collect();
    match channels.as_slice() {
        // The weights give the perceived brightness, on a scale from 0 to 255,000.
        [red, green, blue] => Some(red * 299 + green * 587 + blue * 114 > 128_000),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TONES: [Tone; 15] = [
        Tone::Plain,
        Tone::Strong,
        Tone::Dim,
        Tone::Heading,
        Tone::Line,
        Tone::Accent,
        Tone::Key,
        Tone::Good,
        Tone::Warning,
        Tone::Bad,
        Tone::Hit,
        Tone::FirstSeries,
        Tone::SecondSeries,
        Tone::ThirdSeries,
        Tone::FourthSeries,
    ];

    /// Relative luminance by WCAG 2, for a colour beyond the first sixteen.
    fn luminance(colour: Option<Color>) -> f64 {
        let Some(Color::Indexed(index @ 16..)) = colour else { panic!("{colour:?}") };
        let step = |level: u8| {
            if level == 0 { 0.0 } else { f64::from(level) * 40.0 + 55.0 }
        };
        let parts = if index >= 232 {
            [f64::from(index - 232) * 10.0 + 8.0; 3]
        } else {
            let index = index - 16;
            [step(index / 36), step(index / 6 % 6), step(index % 6)]
        };
        let linear = parts.map(|part| {
            let part = part / 255.0;
            if part <= 0.040_45 { part / 12.92 } else { ((part + 0.055) / 1.055).powf(2.4) }
        });
        0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]
    }

    #[test]
    fn every_tone_is_readable_on_its_background_and_on_a_selected_row() {
        for (colours, terminal) in [(Colours::Dark, 0.01), (Colours::Light, 1.0)] {
            let theme = Theme { colours, ..Theme::default() };
            let selected = luminance(theme.selected().bg);
            for tone in TONES.into_iter().filter(|tone| theme.style(*tone).fg.is_some()) {
                let text = luminance(theme.style(tone).fg);
                for background in [terminal, selected] {
                    let light = f64::max(text, background);
                    let dark = f64::min(text, background);
                    let contrast = (light + 0.05) / (dark + 0.05);
                    // Rules and branches are not text, so they need less contrast.
                    let least = if tone == Tone::Line { 1.3 } else { 4.5 };
                    assert!(contrast >= least, "{colours:?} {tone:?}: {contrast:.2}");
                }
            }
        }
    }

    #[test]
    fn a_tint_in_256_colours_is_coloured_text_on_grey() {
        let theme = Theme::new(false, "xterm-256color", "");
        assert_eq!(theme.tint(Tint::Good), theme.style(Tone::Good).bg(Color::Indexed(235)));
    }

    #[test]
    fn every_sign_has_an_ascii_character() {
        assert_eq!(SYMBOLS.chars().count(), ASCII.len());
    }

    #[test]
    fn without_colours_the_selection_is_still_visible() {
        let theme = Theme::without_colours();
        assert!(TONES.iter().all(|tone| theme.style(*tone).fg.is_none()));
        assert!(theme.selected().add_modifier.contains(Modifier::REVERSED));
    }

    #[test]
    fn the_background_is_parsed_from_the_terminals_answers() {
        assert_eq!((is_light("0;15"), is_light("15;0"), is_light("")), (Some(true), Some(false), None));
        assert_eq!(is_light_reply("\x1b]11;rgb:ffff/ffff/f0f0\x07"), Some(true));
        assert_eq!(is_light_reply("]11;rgb:1e/1e/2e"), Some(false));
        assert_eq!(is_light_reply("\x1b[?62;c"), None);
        assert_eq!(Theme::new(false, "xterm", "").colours, Colours::DarkBasic);
        assert_eq!(Theme::new(true, "tmux-256color", "").colours, Colours::Light);
    }

    #[test]
    fn locales_may_be_spelled_in_several_ways() {
        let utf8 = |lang| wants_ascii(Some("xterm-256color"), [None, Some(""), Some(lang)]);
        assert!(!utf8("en_US.UTF-8") && !utf8("en_us.utf8"));
        assert!(utf8("C") && utf8("de_DE.ISO-8859-1"));
        assert!(wants_ascii(Some("linux"), [Some("C.UTF-8"), None, None]));
        let all = [Some("C"), None, Some("C.UTF-8")];
        assert!(wants_ascii(Some("xterm"), all), "LC_ALL wins");
    }
}
