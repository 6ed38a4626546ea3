//! Tests that every change of a log is detected: every flipped bit, truncation, swap, replay and repetition in a small
//! log. Each change is refused with its position, or affects only a batch that was never acknowledged.
//!
//! One change cannot be detected: a disk that was restored as a whole to an earlier state. The tests name the changes
//! that amount to this.

use crate::support::reference::{HEADER, Reference, Verdict, each, frames, place_of};

#[test]
fn every_flipped_bit_is_refused_with_the_position_of_its_record() {
    let reference = Reference::write();
    let bits = (0..reference.segments.len())
        .flat_map(|position| (0..reference.segments[position].len() * 8).map(move |bit| (position, bit)));
    each(bits, |(position, bit)| {
        let good = &reference.segments[position];
        let mut damaged_copy = good.clone();
        damaged_copy[bit / 8] ^= 1 << (bit % 8);
        let starts = frames(good);
        let end = *starts.last().unwrap();
        if position == reference.last() && bit / 8 >= end {
            // A bit in the zeros after the end may look like an unfinished batch.
            if let Verdict::Opened { content, cut } = reference.open(&[(position, &damaged_copy)]) {
                assert_eq!(content, reference.content);
                let cut = cut.expect("the bit was not removed");
                assert_eq!((cut.segment, cut.offset), (position as u64 + 1, end as u64));
            }
            return;
        }
        let record = starts.iter().rev().find(|start| **start <= bit / 8);
        let is_prepared = position > reference.last();
        let offset = match record {
            Some(start) if !is_prepared => *start as u64,
            _ => 0,
        };
        let location = reference.refused(position, &damaged_copy, &bit);
        assert_eq!(location, (position as u64 + 1, offset), "bit {bit}");
    });
}

#[test]
fn a_truncated_or_extended_file_is_refused() {
    let reference = Reference::write();
    for position in 0..=reference.last() {
        let good = &reference.segments[position];
        for end in 0..good.len() {
            let location = reference.refused(position, &good[..end], &end);
            assert_eq!(location.0, position as u64 + 1, "{end}");
        }
        for more in [1, 2, 511, 512, 1536] {
            let longer = [good.as_slice(), &vec![0; more]].concat();
            let location = reference.refused(position, &longer, &more);
            assert_eq!(location, (position as u64 + 1, good.len() as u64));
        }
    }
    // A prepared file has no records, so any part of it is created again.
    let prepared = reference.last() + 1;
    for end in 0..reference.segments[prepared].len() {
        let Verdict::Opened { content, cut: None } = reference.open(&[(prepared, &vec![0; end])]) else {
            panic!("{end} zeros were refused");
        };
        assert_eq!(content, reference.content);
    }
}

#[test]
fn zeros_from_any_byte_on_are_refused_or_give_an_earlier_state() {
    let reference = Reference::write();
    for position in 0..=reference.last() {
        let good = &reference.segments[position];
        let starts = frames(good);
        for end in 0..*starts.last().unwrap() {
            let mut cut = good.clone();
            cut[end..].fill(0);
            if position < reference.last() {
                let location = reference.refused(position, &cut, &end);
                assert!(location.0 == position as u64 + 1 && location.1 <= end as u64, "{location:?}, {end}");
                continue;
            }
            // In the last segment this looks like a power cut, as if the batches from there on had never been
            // acknowledged.
            match reference.open(&[(position, &cut)]) {
                Verdict::Refused(error) => assert_eq!(place_of(&error).0, position as u64 + 1),
                Verdict::Opened { cut, .. } => match cut {
                    Some(cut) => assert!(starts.contains(&usize::try_from(cut.offset).unwrap())),
                    None => assert!(starts.contains(&end), "{end}"),
                },
            }
        }
    }
}

#[test]
fn exchanged_records_are_refused() {
    let reference = Reference::write();
    let places = records(&reference);
    let pairs = (0..places.len()).flat_map(|a| (a + 1..places.len()).map(move |b| (a, b)));
    each(pairs, |(a, b)| {
        let (in_a, from_a) = &places[a];
        let (in_b, from_b) = &places[b];
        let record = |position: &usize, from: &std::ops::Range<usize>| &reference.segments[*position][from.clone()];
        let one = record(in_a, from_a);
        let other = record(in_b, from_b);
        let mut changed: Vec<(usize, Vec<u8>)> = vec![(*in_a, reference.segments[*in_a].clone())];
        if in_b != in_a {
            changed.push((*in_b, reference.segments[*in_b].clone()));
        }
        // Change the later record first, so that the position of the earlier one stays valid.
        for (position, from, by) in [(in_b, from_b, one), (in_a, from_a, other)] {
            let (_, bytes) = changed.iter_mut().find(|(at, _)| at == position).unwrap();
            let size = bytes.len();
            bytes.splice(from.clone(), by.iter().copied());
            bytes.resize(size, 0);
        }
        let changed: Vec<(usize, &[u8])> = changed.iter().map(|(at, bytes)| (*at, bytes.as_slice())).collect();
        let Verdict::Refused(error) = reference.open(&changed) else {
            panic!("exchanging records {a} and {b} was not detected");
        };
        assert_eq!(place_of(&error), (*in_a as u64 + 1, from_a.start as u64), "{a} {b}");
    });
}

#[test]
fn repeated_and_missing_records_are_refused() {
    let reference = Reference::write();
    let places = records(&reference);
    let last = reference.last();
    each(&places, |(of, from)| {
        let record = &reference.segments[*of][from.clone()];
        for (position, at) in places.iter().map(|(position, at)| (*position, at.start)) {
            let mut repeated = reference.segments[position].clone();
            repeated.splice(at..at, record.iter().copied());
            repeated.truncate(reference.segments[position].len());
            let location = reference.refused(position, &repeated, &at);
            let is_there_already = (*of, from.start) == (position, at);
            let stops_at = if is_there_already { from.end } else { at };
            assert_eq!(location, (position as u64 + 1, stops_at as u64));
        }
        // After the end of the log, no repeated record is valid.
        let mut repeated = reference.segments[last].clone();
        let end = *frames(&repeated).last().unwrap();
        repeated.splice(end..end, record.iter().copied());
        repeated.truncate(reference.segments[last].len());
        if let Verdict::Opened { content, cut } = reference.open(&[(last, &repeated)]) {
            assert!(cut.is_some_and(|cut| cut.offset == end as u64) && content == reference.content);
        }
        let mut shorter = reference.segments[*of].clone();
        shorter.splice(from.clone(), []);
        shorter.resize(reference.segments[*of].len(), 0);
        if (*of, from.end) == (last, end) {
            return; // without the last record, this is an earlier state of the disk
        }
        assert_eq!(reference.refused(*of, &shorter, from), (*of as u64 + 1, from.start as u64));
    });
}

#[test]
fn exchanged_segments_are_refused() {
    let reference = Reference::write();
    let count = reference.segments.len();
    for (a, b) in (0..count).flat_map(|a| (0..count).map(move |b| (a, b))).filter(|(a, b)| a != b) {
        let one = &reference.segments[a];
        let other = &reference.segments[b];
        let Verdict::Refused(error) = reference.open(&[(a, other), (b, one)]) else {
            panic!("exchanging segments {a} and {b} was not detected");
        };
        assert_eq!(place_of(&error), (a.min(b) as u64 + 1, 0));
        if a != reference.last() || b < a {
            assert_eq!(reference.refused(a, other, &b), (a as u64 + 1, 0));
        }
    }
}

#[test]
fn a_segment_with_another_epoch_in_its_header_is_refused() {
    let reference = Reference::write();
    for position in 0..=reference.last() {
        let mut damaged_copy = reference.segments[position].clone();
        let other = 3 - damaged_copy[12];
        damaged_copy[12] = other;
        assert_eq!(reference.refused(position, &damaged_copy, &other), (position as u64 + 1, 0));
        for start in frames(&damaged_copy).windows(2).map(|pair| pair[0]) {
            let mut damaged_copy = reference.segments[position].clone();
            damaged_copy[start + 5] = other;
            assert_eq!(reference.refused(position, &damaged_copy, &start), (position as u64 + 1, start as u64));
        }
    }
}

#[test]
fn an_older_copy_of_a_segment_is_refused_or_gives_an_earlier_state() {
    let reference = Reference::write();
    for (segments, content) in &reference.past {
        for (position, older) in segments.iter().enumerate() {
            if *older == reference.segments[position] {
                continue;
            }
            match reference.open(&[(position, older)]) {
                Verdict::Refused(error) => assert!(place_of(&error).0 <= position as u64 + 1),
                Verdict::Opened { content: found, .. } => {
                    let untouched = segments[..position] == reference.segments[..position];
                    assert!(position == reference.last() && untouched, "segment {}", position + 1);
                    assert_eq!(found, *content);
                }
            }
        }
    }
}

/// The position of each record: its segment and its bytes there.
fn records(reference: &Reference) -> Vec<(usize, std::ops::Range<usize>)> {
    let segments = reference.segments.iter().enumerate();
    let found: Vec<_> = segments
        .flat_map(|(position, bytes)| {
            let starts = frames(bytes);
            let ranges: Vec<_> = starts.windows(2).map(|pair| (position, pair[0]..pair[1])).collect();
            ranges
        })
        .collect();
    assert!(found.len() > 15 && found.iter().all(|(_, range)| range.start >= HEADER));
    found
}
