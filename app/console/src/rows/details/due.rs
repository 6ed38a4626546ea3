//! Lists the facts about something that is due.

use wardroom_api::v1::Secret;
use wardroom_view::attention::About;
use wardroom_view::due::{Due, Renewal};
use wardroom_view::time;

use super::Details;
use crate::model::Model;
use crate::rows::selection;
use crate::widgets::{dim, key, plain};

pub fn details(model: &Model, due: &Due) -> Details {
    let when = format!("{} UTC, {}", time::date(due.at_ms), time::relative(model.now_ms, due.at_ms));
    let readers = if let About::Secret(id) = &due.about { model.states.readers(id) } else { String::new() };
    let version = selection::secret(model).and_then(Secret::current_version);
    let renewal =
        if due.command.is_empty() { plain("nothing to do") } else { key("r") + dim("  $ ") + plain(&due.command) };
    let facts = vec![
        ("when", plain(when)),
        (if due.renewal == Renewal::ByPerson { "to do" } else { "renew now" }, renewal),
        ("used by", plain(readers)),
        ("valid for", plain(version.map(|version| version.certificate_names.join(", ")).unwrap_or_default())),
    ];
    Details::new(format!("{}: {}", due.name, due.what), facts)
}
