//! The file system alone under power cuts: a file that grows by one write and one fdatasync for each record.

use std::fs::{File, OpenOptions, read};
use std::io;
use std::os::unix::fs::FileExt;

use super::{Settings, print_line};

/// Length of a record in bytes. A record consists of its number, repeated eight times.
const RECORD: usize = 64;

fn record(number: u64) -> [u8; RECORD] {
    let mut record = [0; RECORD];
    for part in record.chunks_mut(8) {
        part.copy_from_slice(&number.to_le_bytes());
    }
    record
}

pub(crate) fn run(settings: &Settings) -> io::Result<()> {
    std::fs::create_dir_all(&settings.dir)?;
    let path = settings.dir.join("plain");
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(false).open(&path)?;
    let sync = || if settings.unsynced { Ok(()) } else { file.sync_data() };
    if !settings.unsynced {
        file.sync_all()?;
        File::open(&settings.dir)?.sync_all()?;
        File::open(settings.dir.parent().unwrap())?.sync_all()?;
    }
    let bytes = read(&path)?;
    let whole = (1..).zip(bytes.chunks(RECORD)).take_while(|(n, part)| record(*n) == **part);
    let found = whole.count() as u64;
    print_line(&format!("found {found}"));
    if !settings.finish_recovery() {
        return Ok(());
    }
    for number in found + 1.. {
        print_line(&format!("+ {number}"));
        file.write_all_at(&record(number), (number - 1) * RECORD as u64)?;
        sync()?;
        print_line(&format!("= {number}"));
    }
    Ok(())
}
