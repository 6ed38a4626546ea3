//! Draws what needs attention, and below it the most important checks that have passed.

use ratatui::layout::Rect;
use wardroom_view::attention::{Attention, Severity};
use wardroom_view::copies::swarm;
use wardroom_view::{due, format, keys, secrets, time};

use crate::model::size::WIDE;
use crate::model::{Link, ListId, Model};
use crate::rows::lists::cluster::overview::{first_fix, mark};
use crate::screens::Canvas;
use crate::screens::parts::list;
use crate::theme::sign;
use crate::widgets::{Text, bad, dim, extent, good, key, plain, warning, wrap};

/// The height that shows the first findings in full.
pub fn height(model: &Model, area: Rect) -> u16 {
    let width = if area.width < WIDE { area.width } else { area.width / 2 };
    let lines = |finding: &Attention| wrap(&finding.text(), width.saturating_sub(5).into()).len();
    let findings: usize = model.problems.iter().take(area.height.into()).map(lines).sum();
    extent((findings + usize::from(expiring_certificate(model).is_some())).max(1) + 1)
}

/// Draws the problems in full, however long they are. Below them it lists the passed checks.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let focused = list::is_focused(model, ListId::Attention);
    let is_advice = |item: &Attention| item.severity == Severity::Advice;
    let note = if model.problems.is_empty() {
        Text::default()
    } else if focused {
        key("enter") + dim(" shows why")
    } else if model.focused() == ListId::Memory && !model.read_only() && first_fix(model).is_some() {
        key("f") + dim(" next step  ") + key("tab") + dim(" selects")
    } else {
        key("tab") + dim(" selects")
    };
    let inner = canvas.section(
        area,
        if model.problems.iter().all(is_advice) && expiring_certificate(model).is_none() {
            "Nothing needs attention"
        } else {
            "Needs attention"
        },
        note,
        focused,
    );
    let Some(list) = model.list(ListId::Attention) else { return };
    let width = usize::from(inner.width.saturating_sub(5));
    let text = |item: &Attention| if is_advice(item) { format!("advice: {}", item.what) } else { item.text() };
    let texts: Vec<(Severity, Vec<String>)> = list
        .keys
        .iter()
        .filter_map(|key| model.problems.iter().find(|item| item.name == *key))
        .map(|item| (item.severity, wrap(&text(item), width)))
        .collect();
    let room = usize::from(inner.height);
    let at = list.position().unwrap_or(0);
    // The selected problem is always shown completely.
    let mut from = canvas.geometry.viewport(ListId::Attention, list).scroll_to(Some(at), texts.len(), room);
    while from < at && texts[from..=at].iter().map(|(_, lines)| lines.len()).sum::<usize>() > room {
        from += 1;
    }
    let lines = texts.iter().enumerate().skip(from);
    let lines = lines.flat_map(|(row, (severity, lines))| {
        lines.iter().enumerate().map(move |(part, text)| (row, (part == 0).then_some(*severity), text))
    });
    let mut shown = Vec::new();
    for (y, (row, first, text)) in (inner.y..inner.bottom()).zip(lines) {
        // A lost quorum is why the other data is old.
        let is_current = model.link == Link::Live && list.keys.get(row).is_some_and(|key| key == "quorum");
        let draw = |canvas: &mut Canvas<'_>| {
            if let Some(severity) = first {
                canvas.text((inner.x + 1, y), 1, mark(severity));
            }
            canvas.text((inner.x + 3, y), inner.width - 3, if is_current { bad(text) } else { plain(text) });
        };
        if is_current {
            canvas.unfaded(draw);
        } else {
            draw(canvas);
        }
        shown.push(row);
    }
    let used = extent(shown.len());
    canvas.geometry.viewport(ListId::Attention, list).set_lines(inner, shown);
    list::select(canvas, inner, ListId::Attention, list, focused);
    let rest = (inner.y + used..inner.bottom()).zip(checked(model));
    for (y, (text, figure)) in rest {
        canvas.text((inner.x + 1, y), inner.width - 2, text);
        canvas.text((inner.x + 42, y), inner.width.saturating_sub(43), dim(figure));
    }
}

/// The first certificate that Keys and People warn of.
fn expiring_certificate(model: &Model) -> Option<Text> {
    let nodes = model.cluster.nodes.values().filter(|node| !node.runner);
    let nodes = nodes.map(|node| (node.certificate_not_after_ms, &node.hostname));
    let people = model.cluster.operators.values().map(|it| (it.certificate_not_after_ms, &it.name));
    let (at_ms, name) = nodes.chain(people).filter(|(at_ms, _)| *at_ms > model.now_ms).min()?;
    let is_reported = |finding: &Attention| finding.object() == Some(name) && finding.name.starts_with("certificate");
    let text = format!(" {name}'s certificate expires {}", time::relative(model.now_ms, at_ms));
    let is_soon = at_ms.saturating_sub(model.now_ms) < due::SOON_MS;
    (is_soon && !model.problems.iter().any(is_reported)).then(|| warning(sign::WARNING) + plain(text))
}

/// Lists the passed checks, each with its figure. A failed check is shown as failed.
fn checked(model: &Model) -> Vec<(Text, String)> {
    let passed = |text: &str| good(sign::GOOD) + plain(format!(" {text}"));
    let mut facts = Vec::new();
    let proved = model.states.all.proved;
    let all = model.states.all.sum();
    let silent = model.states.silent(&model.cluster).sum();
    if silent > 0 {
        let text = " files are on unreachable workers";
        facts.push((
            warning(sign::WAITING) + plain(text),
            format!("{} of {}", format::number(silent), format::number(all)),
        ));
    } else if all > 0 {
        let word = secrets::proved(&model.cluster);
        let has_swarm = model.cluster.open_copies.values().any(|copy| swarm::copy_of(copy).is_some());
        let text = if proved == all {
            passed(&format!("every file {} is {word}", if has_swarm { "on a worker" } else { "in memory" }))
        } else {
            warning(sign::WAITING) + plain(format!(" files in memory are {word}"))
        };
        facts.push((text, format!("{} of {}", format::number(proved), format::number(all))));
    }
    let (count, expires_ms) = keys::certificates(&model.cluster);
    if let Some(text) = expiring_certificate(model) {
        facts.insert(0, (text, String::new()));
    } else if count > 0 && expires_ms.saturating_sub(model.now_ms) >= due::SOON_MS {
        facts.push((passed("certificates are valid"), time::long_left(model.now_ms, expires_ms)));
    }
    match (model.broken_record, model.cluster.audit.len()) {
        (Some(record), _) => {
            let text = bad(sign::BAD) + plain(format!(" the audit log's hash chain is broken at record {record}"));
            facts.insert(0, (text, String::new()));
        }
        (None, 0) => {}
        // Changes by Docker's own client are in no chain.
        (None, _) if keys::is_docker_swarm(&model.cluster) => {}
        (None, records) => facts.push((passed("audit log is intact"), format::count(records, "record"))),
    }
    facts
}
