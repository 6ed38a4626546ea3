//! Tests what a trainer uses: the list of lessons, answers, slow motion, and the room that a lesson takes.

use super::{LESSONS, Msg, Play, SMALL, by_number, learning, lesson_beside, press, request, sized};

fn marked_rows(play: &mut Play) -> Vec<String> {
    play.screen().lines().filter(|line| line.starts_with('>')).map(str::to_owned).collect()
}

#[test]
fn the_list_has_minutes_and_a_route() {
    let mut play = sized((80, 24), ":learn list<enter>");
    play.shows("MINUTES");
    play.shows("Keep two teams apart");
    play.shows("For a training of 20 minutes, take lessons 1, 6, 2, 12.");
}

#[test]
fn every_lesson_has_minutes_and_an_answer_that_fits_a_small_terminal() {
    for (at, (name, _)) in LESSONS.iter().enumerate() {
        let lesson = by_number(at + 1).unwrap();
        assert!(lesson.minutes.is_some(), "{name}");
        let mut play = learning((80, 24), SMALL);
        play.keys("61");
        let answer = crate::rows::lesson::prose_text(&play.model, &lesson.answer);
        let lesson_state = play.model.lesson_state.as_mut().unwrap();
        lesson_state.lesson.question = lesson.question;
        lesson_state.lesson.answer = lesson.answer;
        press(&mut play, 1);
        play.shows(answer.rsplit(' ').next().unwrap());
        play.shows("F1 answer");
    }
}

#[test]
fn the_answer_is_shown_only_on_request() {
    for size in [(120, 40), (120, 20), (80, 24)] {
        let mut play = learning(size, &format!("question = \"Why?\"\nanswer = \"Because.\"\n{SMALL}"));
        press(&mut play, 1);
        play.hides("Because.");
        play.keys("61");
        play.shows("Why?");
        play.hides("Because.");
        press(&mut play, 1);
        play.shows("Why?");
        play.shows("Because.");
    }
    learning((80, 24), SMALL).keys("61").hides("F1 answer");
}

#[test]
fn one_key_starts_and_ends_slow_motion() {
    let mut play = learning((80, 24), SMALL);
    play.shows("Z slow");
    assert_eq!(play.keys("Z").confirmed(), ["demo slow on"]);
    play.model.cluster.managers.values_mut().for_each(|status| status.is_slowed = true);
    assert!(play.screen().lines().next().unwrap().contains("slow"));
    play.shows("Z full speed");
    assert_eq!(play.keys("Z").confirmed(), ["demo slow off"]);
    sized((80, 24), "Z").shows("slow motion works only in `wardroom demo`");
}

#[test]
fn only_one_row_is_marked() {
    let mut play = learning((120, 40), &SMALL.replace("show =", "look = \"{cluster leader}\"\nshow ="));
    let marked = marked_rows(play.keys("2"));
    assert!(matches!(marked.as_slice(), [only] if only.contains("* mgr-")), "{marked:?}");
}

#[test]
fn a_short_lesson_takes_few_lines() {
    let screen = learning((80, 24), SMALL).screen();
    let lines: Vec<&str> = screen.lines().collect();
    let title = lines.iter().position(|line| line.contains("Small")).unwrap();
    assert!(lines[title + 3].contains("F1 hint"), "{screen}");
}

#[test]
fn the_latest_changes_begin_with_the_lesson() {
    let mut play = lesson_beside((200, 60));
    let latest = |play: &mut Play| play.keys("1").screen().split_once("Latest").unwrap().1.to_owned();
    assert!(latest(&mut play).contains("rotated"), "{}", play.screen());
    press(&mut play, 4);
    let (request_id, _) = request(&play);
    play.send(Msg::Lesson(request_id, Ok(play.model.cluster.index)));
    assert!(!latest(&mut play).contains("rotated"), "{}", play.screen());
}
