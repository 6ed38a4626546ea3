//! Draws a terminal as an SVG image: one screen, or an animation of several.

use std::fmt::Write;
use std::time::Duration;

use vt100::{Cell, Color, Screen};

/// The size of a cell and of the margin, in pixels.
const WIDTH: u16 = 9;
const HEIGHT: u16 = 19;
const MARGIN: u16 = 12;
const BACKGROUND: &str = "#14171c";
const FOREGROUND: &str = "#d4d8de";
const BOLD: &str = " font-weight='bold'";

pub struct Frame {
    pub screen: Screen,
    /// The text below the screen.
    pub caption: &'static str,
    pub shown_for: Duration,
}

#[derive(PartialEq)]
struct Look {
    foreground: String,
    background: Option<String>,
    is_bold: bool,
}

impl Look {
    fn of(cell: &Cell) -> Self {
        let foreground = colour(cell.fgcolor()).unwrap_or(FOREGROUND.to_owned());
        let background = colour(cell.bgcolor());
        if cell.inverse() {
            let foreground_as_background = Some(foreground);
            let foreground = background.unwrap_or(BACKGROUND.to_owned());
            return Self { foreground, background: foreground_as_background, is_bold: cell.bold() };
        }
        Self { foreground, background, is_bold: cell.bold() }
    }
}

/// `None` for the terminal's own colour. Of xterm's palette, the console uses only the fixed colours.
fn colour(colour: Color) -> Option<String> {
    const LEVELS: [u8; 6] = [0, 95, 135, 175, 215, 255];
    let [red, green, blue] = match colour {
        Color::Idx(index @ 232..) => [8 + (index - 232) * 10; 3],
        Color::Idx(index @ 16..) => [36, 6, 1].map(|weight| LEVELS[usize::from((index - 16) / weight % 6)]),
        Color::Rgb(red, green, blue) => [red, green, blue],
        _ => return None,
    };
    Some(format!("#{red:02x}{green:02x}{blue:02x}"))
}

/// The opening tag and the background of an image of this size in pixels.
fn begin_image(width: u16, height: u16) -> String {
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' viewBox='0 0 {width} {height}' \
         font-family='DejaVu Sans Mono,Menlo,Consolas,monospace' font-size='15' xml:space='preserve'>\n\
         <style>text {{ white-space: pre }}</style>\n\
         <rect width='{width}' height='{height}' rx='8' fill='{BACKGROUND}'/>\n"
    )
}

fn size(screen: &Screen) -> (u16, u16) {
    let (rows, columns) = screen.size();
    (rows.get(), columns.get())
}

/// Returns an SVG image of one screen.
pub fn still(screen: &Screen) -> String {
    let (rows, columns) = size(screen);
    let mut svg = begin_image(columns * WIDTH + 2 * MARGIN, rows * HEIGHT + 2 * MARGIN);
    for row in 0..rows {
        let _ = writeln!(svg, "{}", draw_row(screen, row));
    }
    svg + "</svg>\n"
}

/// The texts that are bold in an image from this module.
pub fn bold_texts(svg: &str) -> impl Iterator<Item = &str> {
    svg.split(BOLD).skip(1).filter_map(|rest| rest.strip_prefix('>')?.split('<').next())
}

/// Returns an SVG image that shows the frames in a loop. A viewer without animations shows the last frame.
pub fn animation(frames: &[Frame]) -> String {
    let (rows, columns) = size(&frames[0].screen);
    let width = columns * WIDTH + 2 * MARGIN;
    let height = (rows + 2) * HEIGHT + 2 * MARGIN;
    let mut svg = begin_image(width, height);
    for row in 0..rows {
        animate(&mut svg, frames, |frame| draw_row(&frame.screen, row));
    }
    let (x, y) = (width / 2, height - MARGIN - 2);
    animate(&mut svg, frames, |frame| {
        format!("<text x='{x}' y='{y}' text-anchor='middle' fill='#e5c07b'>{}</text>", frame.caption)
    });
    svg + "</svg>\n"
}

/// Appends what `draw` returns for each frame, visible only during that frame. Consecutive frames with the same result
/// share one element.
fn animate(svg: &mut String, frames: &[Frame], draw: impl Fn(&Frame) -> String) {
    let total: Duration = frames.iter().map(|frame| frame.shown_for).sum();
    let mut start = Duration::ZERO;
    for group in frames.chunk_by(|one, next| draw(one) == draw(next)) {
        let end = start + group.iter().map(|frame| frame.shown_for).sum::<Duration>();
        let [from, until] = [start, end].map(|time| time.div_duration_f64(total));
        let without_animation = if end == total { "visible" } else { "hidden" };
        let _ = writeln!(
            svg,
            "<g visibility='{without_animation}'><animate attributeName='visibility' values='hidden;visible;hidden' \
             keyTimes='0;{from:.4};{until:.4}' calcMode='discrete' dur='{}ms' repeatCount='indefinite'/>{}</g>",
            total.as_millis(),
            draw(&group[0])
        );
        start = end;
    }
}

/// Whether two neighboring cells can be in one text element. A wide character gets its own element, because its width
/// depends on the font.
fn can_share_element(left: &Cell, right: &Cell) -> bool {
    Look::of(left) == Look::of(right) && !right.is_wide() && !left.is_wide_continuation()
}

fn draw_row(screen: &Screen, row: u16) -> String {
    let cells: Vec<(u16, &Cell)> = (0..).map_while(|column| Some((column, screen.cell(row, column)?))).collect();
    let top = MARGIN + row * HEIGHT;
    let mut svg = String::new();
    for run in cells.chunk_by(|(_, left), (_, right)| can_share_element(left, right)) {
        let (first, cell) = run[0];
        let Look { foreground, background, is_bold } = Look::of(cell);
        let x = MARGIN + first * WIDTH;
        let length = run.len() * usize::from(WIDTH);
        if let Some(background) = background {
            let _ = write!(svg, "<rect x='{x}' y='{top}' width='{length}' height='{HEIGHT}' fill='{background}'/>");
        }
        let text: String =
            run.iter().map(|(_, cell)| if cell.has_contents() { cell.contents() } else { " " }).collect();
        if text.trim().is_empty() {
            continue;
        }
        let text = text.replace('&', "&amp;").replace('<', "&lt;");
        let weight = if is_bold { BOLD } else { "" };
        let y = top + HEIGHT - 5;
        let _ = write!(svg, "<text x='{x}' y='{y}' textLength='{length}' fill='{foreground}'{weight}>{text}</text>");
    }
    svg
}
