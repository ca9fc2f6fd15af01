//! Compression of a stream's frames with one zstd context: data that occurred in earlier frames is not sent again.
//!
//! All packed data of a stream is one zstd frame without an end, flushed after each message, so that each message can
//! be read on arrival. Content that is already compressed would not shrink: the caller takes it out of the rows, and it
//! is sent outside the context. Small frames are not packed either: heartbeats of idle groups have only a few bytes,
//! and became 6 % larger when packed.
//!
//! The receiver starts the use of packed frames: until it announces support, frames are sent unpacked and without
//! requests.
//!
//! Limits: the context remembers 1 MiB ([`WINDOW_LOG`]). A peer that requires more memory, or sends data that unpacks
//! to more than a message's maximum size, is refused.

use std::{io, vec};

use prost::{Message, bytes::Bytes};
use zstd::stream::raw::{CParameter, DParameter, Decoder, Encoder, InBuffer, Operation, OutBuffer};

use super::{MESSAGE_BYTES_MAX, proto};
use crate::WireError;

/// Version of the packed format.
const VERSION: u32 = 3;
/// Compression level of the context.
const LEVEL: i32 = 1;
/// Size of the window, 1 MiB: enough for the metadata of about a thousand messages.
const WINDOW_LOG: u32 = 20;
/// Frames of at most this size are sent unpacked.
const PLAIN_BYTES_MAX: usize = 512;
/// Buffer size for packing and unpacking.
const STEP_BYTES: usize = 16 * 1024;

/// The first reply on a stream: announces that frames may be packed.
#[must_use]
pub fn packing_to_wire() -> proto::ReplyFrame {
    proto::ReplyFrame { packing: Some(proto::Packing { version: VERSION }), ..Default::default() }
}

/// Whether a reply announces that frames may be packed, in the format that this release knows.
#[must_use]
pub fn packing_from_wire(frame: &proto::ReplyFrame) -> bool {
    frame.packing.is_some_and(|packing| packing.version == VERSION)
}

/// Packs the frames of a stream, in order.
pub struct Packer(Encoder<'static>);

impl Packer {
    /// Starts a new stream.
    ///
    /// # Errors
    /// Out of memory.
    pub fn new() -> io::Result<Self> {
        let mut context = Encoder::new(LEVEL)?;
        context.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
        Ok(Self(context))
    }

    /// Packs the next frame. `open` converts each row to its form on the wire; the contents that it takes out are sent
    /// outside the context.
    ///
    /// # Errors
    /// Out of memory; the stream must be closed.
    pub fn pack(
        &mut self,
        mut frame: proto::AppendFrame,
        mut open: impl FnMut(&Bytes, &mut Vec<Bytes>) -> Bytes,
    ) -> io::Result<proto::AppendFrame> {
        if frame.encoded_len() <= PLAIN_BYTES_MAX {
            return Ok(frame);
        }
        let hello = frame.hello.take();
        let mut contents = Vec::new();
        rows(&mut frame).for_each(|row| *row = open(row, &mut contents));
        let packed = self.shrink(&frame.encode_to_vec())?.into();
        Ok(proto::AppendFrame { hello, packed, contents, ..Default::default() })
    }

    fn shrink(&mut self, frame: &[u8]) -> io::Result<Vec<u8>> {
        let mut packed = Vec::with_capacity(frame.len() / 2 + 64);
        let mut step = [0; STEP_BYTES];
        let mut input = InBuffer::around(frame);
        while input.pos() < frame.len() {
            let mut output = OutBuffer::around(&mut step[..]);
            self.0.run(&mut input, &mut output)?;
            packed.extend_from_slice(output.as_slice());
        }
        loop {
            let mut output = OutBuffer::around(&mut step[..]);
            let left = self.0.flush(&mut output)?;
            packed.extend_from_slice(output.as_slice());
            if left == 0 {
                return Ok(packed);
            }
        }
    }
}

/// All rows with content: entries, then requests.
fn rows(frame: &mut proto::AppendFrame) -> impl Iterator<Item = &mut Bytes> {
    let entries = frame.appends.iter_mut().flat_map(|append| &mut append.entries);
    entries.chain(frame.forwarded_requests.iter_mut().map(|passed| &mut passed.request))
}

/// Unpacks the frames of a stream, in order.
pub struct Unpacker(Decoder<'static>);

impl Unpacker {
    /// Starts a new stream.
    ///
    /// # Errors
    /// Out of memory.
    pub fn new() -> io::Result<Self> {
        let mut context = Decoder::new()?;
        context.set_parameter(DParameter::WindowLogMax(WINDOW_LOG))?;
        Ok(Self(context))
    }

    /// Unpacks the next frame. `close` restores each row from its form on the wire and the contents that were taken
    /// out. A frame that is not packed is returned unchanged.
    ///
    /// # Errors
    /// The errors of `close`, or [`WireError`]; the stream must be closed.
    pub fn unpack<E: From<WireError>>(
        &mut self,
        frame: proto::AppendFrame,
        mut close: impl FnMut(&Bytes, &mut vec::IntoIter<Bytes>) -> Result<Bytes, E>,
    ) -> Result<proto::AppendFrame, E> {
        if frame.packed.is_empty() {
            return Ok(frame);
        }
        let unpacked = self.expand(&frame.packed)?;
        let mut inner = proto::AppendFrame::decode(Bytes::from(unpacked))
            .map_err(|_| WireError::Field("packed: its content cannot be decoded"))?;
        let has_more = inner.hello.is_some() || !inner.packed.is_empty() || !inner.contents.is_empty();
        if !frame.appends.is_empty() || !frame.forwarded_requests.is_empty() || has_more {
            return Err(WireError::Field("packed: only appends and requests are allowed, and nothing else").into());
        }
        let mut contents = frame.contents.into_iter();
        for row in rows(&mut inner) {
            *row = close(row, &mut contents)?;
        }
        if contents.len() > 0 {
            return Err(WireError::Field("contents: more than the rows refer to").into());
        }
        Ok(proto::AppendFrame { hello: frame.hello, ..inner })
    }

    fn expand(&mut self, packed: &[u8]) -> Result<Vec<u8>, WireError> {
        let mut unpacked = Vec::new();
        let mut step = [0; STEP_BYTES];
        let mut input = InBuffer::around(packed);
        loop {
            let before = input.pos();
            let mut output = OutBuffer::around(&mut step[..]);
            let ran = self.0.run(&mut input, &mut output);
            ran.map_err(|_| WireError::Field("packed: it does not unpack"))?;
            let got = output.as_slice();
            if unpacked.len() + got.len() > MESSAGE_BYTES_MAX {
                return Err(WireError::Field("packed: larger than a message when unpacked"));
            }
            unpacked.extend_from_slice(got);
            let is_full = got.len() == STEP_BYTES;
            if input.pos() == packed.len() && !is_full {
                return Ok(unpacked);
            }
            if input.pos() == before && got.is_empty() {
                return Err(WireError::Field("packed: it does not unpack"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(number: u64, entries: Vec<Bytes>) -> proto::AppendFrame {
        let append = proto::Append { session: number, group: 3, targets: vec![2], entries, ..Default::default() };
        let forwarded_requests = vec![proto::ForwardedRequest { session: number, request: noise(number, 9).into() }];
        proto::AppendFrame { appends: vec![append], forwarded_requests, ..Default::default() }
    }

    fn unpack(unpacker: &mut Unpacker, frame: proto::AppendFrame) -> Result<proto::AppendFrame, WireError> {
        unpacker.unpack(frame, |row, _| Ok(row.clone()))
    }

    fn pack(packer: &mut Packer, frame: proto::AppendFrame) -> proto::AppendFrame {
        packer.pack(frame, |row, _| row.clone()).unwrap()
    }

    /// Bytes that cannot be compressed.
    fn noise(seed: u64, count: usize) -> Vec<u8> {
        let mut random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        let next = || {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            random.to_le_bytes()[3]
        };
        std::iter::repeat_with(next).take(count).collect()
    }

    #[test]
    fn frames_survive_packing_and_repeated_data_is_small() {
        let (mut packer, mut unpacker) = (Packer::new().unwrap(), Unpacker::new().unwrap());
        for number in 0..500_u64 {
            let size = [0, 1, 700, 20_000, 400_000][(number % 5) as usize];
            let sent = frame(number, vec![noise(number % 5, size).into()]);
            let packed = pack(&mut packer, sent.clone());
            assert_eq!(packed.packed.is_empty(), size < 500, "{size}");
            assert_eq!(unpack(&mut unpacker, packed), Ok(sent), "frame {number}");
        }
        let mail = noise(9, 5000);
        let first = pack(&mut packer, frame(1, vec![mail.clone().into()])).packed.len();
        let again = pack(&mut packer, frame(2, vec![mail.into()])).packed.len();
        assert!(first > 5000 && again < 100, "{first} {again}");
    }

    #[test]
    fn hello_and_contents_stay_outside_the_packed_data() {
        let (mut packer, mut unpacker) = (Packer::new().unwrap(), Unpacker::new().unwrap());
        let hello = Some(proto::Hello { version: 1, node: "a".to_owned() });
        let sent =
            proto::AppendFrame { hello: hello.clone(), ..frame(1, vec![noise(1, 900).into(), noise(2, 9).into()]) };
        let halve = |row: &Bytes, contents: &mut Vec<Bytes>| {
            contents.push(row.slice(row.len() / 2..));
            row.slice(..row.len() / 2)
        };
        let join = |half: &Bytes, contents: &mut vec::IntoIter<Bytes>| {
            Ok::<_, WireError>([&half[..], &contents.next().unwrap()].concat().into())
        };
        let packed = packer.pack(sent.clone(), halve).unwrap();
        assert!(
            packed.hello == hello
                && packed.appends.is_empty()
                && packed.forwarded_requests.is_empty()
                && packed.contents.len() == 3
        );
        assert_eq!(unpacker.unpack(packed, join), Ok(sent));
        let packed = pack(&mut packer, frame(2, vec![noise(3, 900).into()]));
        let refused = unpacker.unpack(packed, |_, _| Err(WireError::Field("a row")));
        assert_eq!(refused, Err(WireError::Field("a row")));
        let first = pack(&mut Packer::new().unwrap(), frame(1, vec![noise(3, 900).into()]));
        let with_more = proto::AppendFrame { contents: vec![noise(4, 9).into()], ..first };
        let refused = unpack(&mut Unpacker::new().unwrap(), with_more);
        assert_eq!(refused, Err(WireError::Field("contents: more than the rows refer to")));
    }

    #[test]
    fn frame_that_unpacks_too_large_or_needs_too_much_memory_is_refused() {
        let zeros = vec![0; MESSAGE_BYTES_MAX + 1];
        let bomb = |level: i32, window: u32| {
            let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), level).unwrap();
            encoder.set_parameter(CParameter::WindowLog(window)).unwrap();
            io::Write::write_all(&mut encoder, &zeros).unwrap();
            proto::AppendFrame { packed: encoder.finish().unwrap().into(), ..Default::default() }
        };
        let refused = |frame| unpack(&mut Unpacker::new().unwrap(), frame).unwrap_err().to_string();
        let much = bomb(3, WINDOW_LOG);
        assert!(much.packed.len() < 10_000, "{}", much.packed.len());
        assert!(refused(much).contains("larger than a message"));
        assert!(refused(bomb(3, WINDOW_LOG + 3)).contains("does not unpack"));
    }

    #[test]
    fn damaged_or_twice_packed_frame_never_panics() {
        let mut packer = Packer::new().unwrap();
        let sent: Vec<_> = (0..4).map(|n| pack(&mut packer, frame(n, vec![noise(n, 600).into()]))).collect();
        for at in 0..sent[0].packed.len() {
            for change in [None, Some(1), Some(0x80)] {
                let mut damaged = sent[0].packed.to_vec();
                match change {
                    None => damaged.truncate(at),
                    Some(bit) => damaged[at] ^= bit,
                }
                let mut unpacker = Unpacker::new().unwrap();
                // Some changes yield other content, and later frames are decoded with it.
                drop(unpack(&mut unpacker, proto::AppendFrame { packed: damaged.into(), ..Default::default() }));
                drop(unpack(&mut unpacker, sent[1].clone()));
            }
        }
        let twice = pack(
            &mut Packer::new().unwrap(),
            proto::AppendFrame { packed: noise(1, 600).into(), ..Default::default() },
        );
        let refused = unpack(&mut Unpacker::new().unwrap(), twice).unwrap_err();
        assert!(refused.to_string().contains("nothing else"), "{refused}");
    }

    #[test]
    fn packing_is_used_only_if_the_receiver_announces_a_known_version() {
        let mut announced = packing_to_wire();
        assert!(packing_from_wire(&announced));
        announced.packing.as_mut().unwrap().version = VERSION + 1;
        assert!(!packing_from_wire(&announced));
        assert!(!packing_from_wire(&proto::ReplyFrame::default()));
    }
}
