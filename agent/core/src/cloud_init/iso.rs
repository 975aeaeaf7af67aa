//! Writes an ISO 9660 image (ECMA-119) with a few small files in its root directory, and Joliet for
//! their long names. So no program like `genisoimage` needs to be installed.

const SECTOR: usize = 2048;
/// Sectors of the system area, which is empty.
const RESERVED: usize = 16;
/// The first sector of file data. It follows the primary descriptor, the Joliet descriptor, the terminator, and two
/// path tables and a directory for each descriptor.
const FIRST_FILE: u32 = 25;
const TERMINATOR: u8 = 255;
/// Joliet's escape sequence for UCS-2, level 3.
const JOLIET: &[u8] = b"%/E";
const PRIMARY: Sectors = Sectors {
    little_table: 19,
    big_table: 20,
    directory: 23,
};
const SUPPLEMENTARY: Sectors = Sectors {
    little_table: 21,
    big_table: 22,
    directory: 24,
};
/// The length of a path table that contains only the root directory.
const TABLE: u32 = 10;
const IS_DIRECTORY: u8 = 2;

/// Where the path tables and the directory of a descriptor are.
#[derive(Clone, Copy)]
struct Sectors {
    little_table: u32,
    big_table: u32,
    directory: u32,
}

struct Extent<'f> {
    plain: &'f str,
    joliet: &'f str,
    sector: u32,
    size: u32,
}

/// Builds the image. Each of `files` is an ISO 9660 name, a Joliet name and the content, and the list must be sorted by
/// name. A directory has one sector, which is enough for about 20 files.
pub(super) fn image(volume: &str, files: &[(&str, &str, &[u8])]) -> Vec<u8> {
    let mut content = Vec::new();
    let mut extents = Vec::new();
    for (plain, joliet, bytes) in files {
        let sector = count(content.len() / SECTOR);
        extents.push(Extent {
            plain,
            joliet,
            sector: FIRST_FILE.saturating_add(sector),
            size: count(bytes.len()),
        });
        content.extend_from_slice(bytes);
        pad(&mut content);
    }
    let total = FIRST_FILE.saturating_add(count(content.len() / SECTOR));
    let mut image = vec![0; RESERVED * SECTOR];
    image.extend(descriptor(1, volume, total, PRIMARY));
    image.extend(descriptor(2, volume, total, SUPPLEMENTARY));
    image.extend(terminator());
    for sectors in [PRIMARY, SUPPLEMENTARY] {
        image.extend(table(sectors.directory.to_le_bytes(), 1u16.to_le_bytes()));
        image.extend(table(sectors.directory.to_be_bytes(), 1u16.to_be_bytes()));
    }
    for (sectors, is_joliet) in [(PRIMARY, false), (SUPPLEMENTARY, true)] {
        image.extend(directory(sectors.directory, &extents, is_joliet));
    }
    image.extend(content);
    image
}

/// Converts a size or a sector count to `u32`. The value fits, because images have only a few thousand sectors.
fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn pad(bytes: &mut Vec<u8>) {
    bytes.resize(bytes.len().next_multiple_of(SECTOR), 0);
}

fn both_32(number: u32) -> [u8; 8] {
    let [a, b, c, d] = number.to_le_bytes();
    [a, b, c, d, d, c, b, a]
}

fn both_16(number: u16) -> [u8; 4] {
    let [a, b] = number.to_le_bytes();
    [a, b, b, a]
}

fn ucs2(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Encodes a volume descriptor, with the fields in the order of ECMA-119 8.4 and 8.5.
fn descriptor(kind: u8, volume: &str, total: u32, sectors: Sectors) -> Vec<u8> {
    let is_joliet = kind == 2;
    let text = |text: &str, length: usize| {
        let (mut bytes, blank): (Vec<u8>, &[u8]) = if is_joliet {
            (ucs2(text), &[0, b' '])
        } else {
            (text.as_bytes().to_vec(), b" ")
        };
        while bytes.len() < length {
            bytes.extend(blank);
        }
        bytes.truncate(length);
        bytes
    };
    let mut out = vec![kind];
    out.extend(b"CD001\x01\0");
    out.extend(text("", 32));
    out.extend(text(volume, 32));
    out.extend([0; 8]);
    out.extend(both_32(total));
    out.extend(if is_joliet { JOLIET } else { &[0; 3] });
    out.extend([0; 29]);
    out.extend(both_16(1));
    out.extend(both_16(1));
    out.extend(both_16(2048));
    out.extend(both_32(TABLE));
    out.extend(sectors.little_table.to_le_bytes());
    out.extend([0; 4]);
    out.extend(sectors.big_table.to_be_bytes());
    out.extend([0; 4]);
    out.extend(record(&[0], sectors.directory, count(SECTOR), IS_DIRECTORY));
    // Volume set, publisher, preparer, application; copyright, abstract and bibliographic file.
    out.extend(text("", 4 * 128 + 3 * 37));
    for _ in 0..4 {
        // No dates, so that equal files make equal images.
        out.extend(b"0000000000000000\0");
    }
    out.push(1);
    pad(&mut out);
    out
}

fn terminator() -> Vec<u8> {
    let mut out = vec![TERMINATOR];
    out.extend(b"CD001\x01");
    pad(&mut out);
    out
}

/// Encodes a path table (ECMA-119 9.4) that contains only the root directory, which is its own parent.
fn table(directory: [u8; 4], parent: [u8; 2]) -> Vec<u8> {
    let mut out = vec![1, 0];
    out.extend(directory);
    out.extend(parent);
    out.extend([0, 0]);
    pad(&mut out);
    out
}

fn directory(own: u32, extents: &[Extent<'_>], is_joliet: bool) -> Vec<u8> {
    let size = count(SECTOR);
    let mut out = record(&[0], own, size, IS_DIRECTORY);
    out.extend(record(&[1], own, size, IS_DIRECTORY));
    for extent in extents {
        let name = if is_joliet {
            ucs2(extent.joliet)
        } else {
            extent.plain.as_bytes().to_vec()
        };
        out.extend(record(&name, extent.sector, extent.size, 0));
    }
    pad(&mut out);
    out
}

/// Encodes a directory record (ECMA-119 9.1).
fn record(name: &[u8], sector: u32, size: u32, flags: u8) -> Vec<u8> {
    const FIXED: usize = 33;
    let length = (FIXED + name.len()).next_multiple_of(2);
    let mut out = vec![u8::try_from(length).unwrap_or(u8::MAX), 0];
    out.extend(both_32(sector));
    out.extend(both_32(size));
    out.extend([0; 7]);
    out.extend([flags, 0, 0]);
    out.extend(both_16(1));
    out.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
    out.extend(name);
    out.resize(length, 0);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [(&str, &str, &[u8]); 3] = [
        ("A.;1", "a-file", b"one"),
        ("B.;1", "an-empty-one", b""),
        ("C.;1", "more-than-a-sector", &[7; 5000]),
    ];

    fn labelled(volume: &str) -> Vec<u8> {
        image(volume, &FILES)
    }

    fn number(image: &[u8], at: usize) -> usize {
        let bytes: [u8; 8] = image[at..at + 8].try_into().unwrap();
        let little = u32::from_le_bytes(bytes[..4].try_into().unwrap());
        let big = u32::from_be_bytes(bytes[4..].try_into().unwrap());
        assert_eq!(little, big, "at {at}");
        little as usize
    }

    /// Returns the name and content of each file in the root directory of the descriptor in sector `descriptor`.
    fn listing(image: &[u8], descriptor: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        let root = descriptor * SECTOR + 156;
        let mut at = number(image, root + 2) * SECTOR;
        let size = number(image, root + 10);
        let end = at + size;
        let mut found = Vec::new();
        while at < end && image[at] != 0 {
            let start = number(image, at + 2) * SECTOR;
            let length = number(image, at + 10);
            let name = image[at + 33..at + 33 + image[at + 32] as usize].to_vec();
            found.push((name, image[start..start + length].to_vec()));
            at += image[at] as usize;
        }
        found.split_off(2)
    }

    #[test]
    fn both_directories_have_the_files() {
        let image = labelled("CIDATA");
        assert_eq!(image.len() % SECTOR, 0);
        assert_eq!(number(&image, 16 * SECTOR + 80) * SECTOR, image.len());
        for (descriptor, joliet) in [(16, false), (17, true)] {
            assert_eq!(&image[descriptor * SECTOR + 1..][..5], b"CD001");
            let wanted = FILES.map(|(plain, name, content)| {
                let name = if joliet {
                    ucs2(name)
                } else {
                    plain.as_bytes().to_vec()
                };
                (name, content.to_vec())
            });
            assert_eq!(listing(&image, descriptor), wanted);
        }
    }

    #[test]
    fn the_image_has_its_label_and_equal_files_make_equal_images() {
        let image = labelled("CIDATA");
        assert_eq!(&image[16 * SECTOR + 40..][..7], b"CIDATA ");
        assert_eq!(&image[17 * SECTOR + 40..][..4], b"\0C\0I");
        assert_eq!(image, labelled("CIDATA"));
    }
}
