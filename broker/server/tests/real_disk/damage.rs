//! Each kind of file is damaged in turn after a kill. Each acknowledged record is read back or lies in a gap, and the damage costs only the
//! records that it has hit.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use crate::{
    bulk::{DEAD_BYTES, until_series},
    files,
    image::Image,
    interleaved::{self, SMALL_BYTES, Stream, publish},
    support::process::{self, Process},
    test_cluster::{copy_volume, until},
};

/// The records that each stream has in the open file. Damage to the last commit would look like a torn write.
const RECORDS_IN_OPEN_FILE: usize = 3;

#[derive(Clone, Copy)]
enum Damage {
    ChangeByte(u64),
    ChangeLastByte,
    /// Zeros in place of this many bytes at the beginning.
    Clear(usize),
    CutInHalf,
    Remove,
}

impl Damage {
    fn apply(self, path: &Path) {
        let file = File::options().read(true).write(true).open(path).unwrap();
        let length = file.metadata().unwrap().len();
        match self {
            Self::ChangeByte(position) => {
                let mut byte = [0];
                file.read_exact_at(&mut byte, position).unwrap();
                file.write_all_at(&[!byte[0]], position).unwrap();
            }
            Self::ChangeLastByte => Self::ChangeByte(length - 1).apply(path),
            Self::Clear(bytes) => file.write_all_at(&vec![0; bytes], 0).unwrap(),
            Self::CutInHalf => file.set_len(length / 2).unwrap(),
            Self::Remove => fs::remove_file(path).unwrap(),
        }
    }
}

struct Case {
    name: &'static str,
    files: Vec<PathBuf>,
    damage: Damage,
}

/// Publishes until the broker has begun another shared file.
async fn fill_shared_file(broker: &Process, data_dir: &Path, streams: &mut [Stream]) {
    let newest = files::shared(data_dir).pop();
    while files::shared(data_dir).pop() == newest {
        assert!(publish(broker, streams, 2).await);
    }
}

/// Leaves the files of a killed broker: closed shared files with the large records, segments with the small ones, and an open file.
async fn publish_and_kill(image: &Image) -> [Stream; 2] {
    let data_dir = image.data_dir();
    let broker = process::start(&data_dir, None).await;
    let mut streams = [
        Stream::create(&broker, "large", (image.bytes() / 800) as usize).await,
        Stream::create(&broker, "small", SMALL_BYTES).await,
    ];
    for _ in 0..3 {
        fill_shared_file(&broker, &data_dir, &mut streams).await;
    }
    let counts = async || ["has-shared-", "state", "notes"].map(|name| files::named(&data_dir, name).len());
    until(counts, |counts| *counts == [1, 2, 1]).await;
    // No state file knows of the next file yet, so only its marker can tell of its loss.
    let unsettled = streams[1].label(streams[1].offsets.len());
    fill_shared_file(&broker, &data_dir, &mut streams).await;
    let is_in_segment = |(file, _): &(PathBuf, u64)| files::is_segment(file);
    let places = async || files::containing(&data_dir, &unsettled);
    until(places, |places| places.iter().all(is_in_segment)).await;
    until_series(&broker, DEAD_BYTES, |bytes| *bytes == 0).await;
    assert!(publish(&broker, &mut streams, RECORDS_IN_OPEN_FILE as u64).await);
    broker.kill().await;
    streams
}

fn cases(data_dir: &Path, [large, small]: &[Stream; 2]) -> Vec<Case> {
    let place = |stream: &Stream, number: usize| {
        let mut found = files::containing(data_dir, &stream.label(number));
        assert_eq!(found.len(), 1, "{found:?}");
        found.remove(0)
    };
    let records = large.offsets.len();
    let (open, in_open) = place(large, records - RECORDS_IN_OPEN_FILE);
    let (closed, in_closed) = place(large, records / 3);
    let (oldest, _) = place(large, 0);
    let (segment, in_segment) = place(small, records / 3);
    let shared = files::shared(data_dir);
    assert!(shared.last() == Some(&open) && shared.contains(&closed) && closed != open);
    assert!(files::is_segment(&segment));
    // The footer begins with its tables, and ends with the trailer, which says where it begins.
    let bytes = fs::read(&closed).unwrap();
    let footer = u64::from_le_bytes(*bytes[bytes.len() - 16..].first_chunk().unwrap());

    let of_all = |name, files, damage| Case { name, files, damage };
    let of = |name, file: &PathBuf, damage| of_all(name, vec![file.clone()], damage);
    let named = |prefix| files::named(data_dir, prefix);
    vec![
        of("an entry of the open file", &open, Damage::ChangeByte(in_open)),
        of("the header of the open file", &open, Damage::Clear(1024)),
        of("the open file is removed", &open, Damage::Remove),
        of(
            "an entry of a closed file",
            &closed,
            Damage::ChangeByte(in_closed),
        ),
        of("the header of a closed file", &closed, Damage::Clear(1024)),
        of("a table in a footer", &closed, Damage::ChangeByte(footer)),
        of("the trailer of a footer", &closed, Damage::ChangeLastByte),
        of("a closed file is cut short", &closed, Damage::CutInHalf),
        of("a closed file is removed", &closed, Damage::Remove),
        of(
            "the newest closed file is removed",
            &shared[shared.len() - 2],
            Damage::Remove,
        ),
        of("the oldest file is removed", &oldest, Damage::Remove),
        of_all("the markers of files are removed", named("has-"), Damage::Remove),
        of_all(
            "the markers of first offsets are removed",
            named("first-"),
            Damage::Remove,
        ),
        of(
            "a batch of a settled segment",
            &segment,
            Damage::ChangeByte(in_segment),
        ),
        of("a settled segment is removed", &segment, Damage::Remove),
        of_all("the state files", named("state"), Damage::ChangeLastByte),
        of_all("the state files are removed", named("state"), Damage::Remove),
        of_all("notes", named("notes"), Damage::ChangeLastByte),
        of_all("notes is removed", named("notes"), Damage::Remove),
    ]
}

/// Starts a broker, gives each stream one more record, and returns the numbers of the records in gaps.
async fn publish_and_read(data_dir: &Path, streams: &mut [Stream; 2]) -> [Vec<usize>; 2] {
    let broker = interleaved::restart(data_dir, streams).await;
    assert!(publish(&broker, streams, 1).await);
    let client = broker.client().await;
    let lost = [streams[0].read(&client).await, streams[1].read(&client).await];
    broker.kill().await;
    lost
}

#[tokio::test]
async fn each_acknowledged_record_is_read_back_or_lies_in_a_gap() {
    let image = Image::new(32 << 20);
    let data_dir = image.data_dir();
    let streams = publish_and_kill(&image).await;
    let records = streams[0].offsets.len();
    let intact = tempfile::tempdir().unwrap();
    copy_volume(&data_dir, intact.path());
    for Case { name, files, damage } in cases(&data_dir, &streams) {
        copy_volume(intact.path(), &data_dir);
        assert!(!files.is_empty(), "{name}: there is no such file");
        files.iter().for_each(|file| damage.apply(file));
        let contents = Vec::from_iter(files::below(&data_dir).iter().flat_map(fs::read));
        let hit = streams
            .each_ref()
            .map(|stream| records - stream.count_intact(&contents));

        let mut streams = streams.clone();
        let lost = publish_and_read(&data_dir, &mut streams).await;
        let in_gaps = lost.each_ref().map(Vec::len);
        let jumps = streams
            .each_ref()
            .map(|stream| stream.offsets[records] > records as u64);
        println!(
            "{name}: of {records} large and small records, {in_gaps:?} lie in gaps; offsets jump: {jumps:?}"
        );
        assert_eq!(in_gaps, hit, "{name}: the gaps differ from the damage");
        let lost_later = publish_and_read(&data_dir, &mut streams).await;
        assert_eq!(lost_later, lost, "{name}: the next start has other gaps");
    }
}
