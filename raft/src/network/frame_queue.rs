//! A queue whose items are sent in frames: items that are not urgent wait briefly for others to share a frame with.
//!
//! A frame costs more than most of its content: a system call, encryption, and waking the other node. Heartbeats,
//! commit notifications and their responses are a few bytes each and not urgent; entries and their results are sent at
//! once, together with what is queued.

use std::time::Duration;

use tokio::{
    sync::mpsc,
    task::yield_now,
    time::{Instant, timeout_at},
};

/// An item that is sent in a frame.
pub(crate) trait FrameItem {
    /// Whether it is sent at once.
    fn is_urgent(&self) -> bool;
    /// Bytes that count towards the size of a frame.
    fn bytes(&self) -> usize;
}

/// Limits of a frame. A larger item is sent alone.
#[derive(Clone, Copy)]
pub(crate) struct FrameLimits {
    pub(crate) items_max: usize,
    pub(crate) bytes_max: usize,
    /// Items that are not urgent wait at most this long.
    pub(crate) gather: Duration,
}

/// A queue whose items are sent in frames.
pub(crate) struct FrameQueue<T> {
    queue: mpsc::Receiver<T>,
    frame: FrameLimits,
    /// Did not fit into the last frame.
    left: Option<T>,
}

impl<T: FrameItem> FrameQueue<T> {
    pub(crate) fn new(queue: mpsc::Receiver<T>, frame: FrameLimits) -> Self {
        Self { queue, frame, left: None }
    }

    /// The items of the next frame; none when the queue has ended.
    pub(crate) async fn next(&mut self) -> Option<Vec<T>> {
        let first = match self.left.take() {
            Some(left) => left,
            None => self.queue.recv().await?,
        };
        let mut bytes = first.bytes();
        let mut is_urgent = first.is_urgent();
        let mut items = vec![first];
        let until = Instant::now() + self.frame.gather;
        // One sync, or one received frame, wakes several groups: let those that are about to send do so first.
        yield_now().await;
        while items.len() < self.frame.items_max {
            let next = match self.queue.try_recv() {
                Ok(next) => next,
                Err(_) if is_urgent => break,
                Err(_) => match timeout_at(until, self.queue.recv()).await {
                    Ok(Some(next)) => next,
                    _ => break,
                },
            };
            bytes += next.bytes();
            if bytes > self.frame.bytes_max {
                self.left = Some(next);
                break;
            }
            is_urgent |= next.is_urgent();
            items.push(next);
        }
        Some(items)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Test = (bool, usize);

    impl FrameItem for Test {
        fn is_urgent(&self) -> bool {
            self.0
        }

        fn bytes(&self) -> usize {
            self.1
        }
    }

    fn gathered(items_max: usize) -> (mpsc::Sender<Test>, FrameQueue<Test>) {
        let (sender, queue) = mpsc::channel(100);
        (sender, FrameQueue::new(queue, FrameLimits { items_max, bytes_max: 10, gather: Duration::from_secs(5) }))
    }

    #[tokio::test(start_paused = true)]
    async fn item_that_is_not_urgent_waits_for_an_urgent_one() {
        let (sender, mut gathered) = gathered(100);
        let begun = Instant::now();
        sender.send((false, 0)).await.unwrap();
        assert_eq!(gathered.next().await, Some(vec![(false, 0)]));
        assert_eq!(begun.elapsed(), Duration::from_secs(5));
        let later = async {
            sender.send((false, 1)).await.unwrap();
            tokio::time::sleep(Duration::from_secs(2)).await;
            sender.send((true, 2)).await.unwrap();
            sender.send((false, 3)).await.unwrap();
        };
        let (frame, ()) = tokio::join!(gathered.next(), later);
        assert_eq!(frame, Some(vec![(false, 1), (true, 2), (false, 3)]));
        assert_eq!(begun.elapsed(), Duration::from_secs(7));
    }

    #[tokio::test]
    async fn task_that_is_ready_to_send_shares_the_first_frame() {
        let (sender, mut gathered) = gathered(100);
        sender.send((true, 1)).await.unwrap();
        tokio::spawn(async move { sender.send((true, 2)).await });
        assert_eq!(gathered.next().await, Some(vec![(true, 1), (true, 2)]));
    }

    #[tokio::test(start_paused = true)]
    async fn frame_is_limited_in_items_and_bytes_and_a_larger_item_is_sent_alone() {
        let (sender, mut gathered) = gathered(3);
        for bytes in [4, 4, 4, 11, 0, 0, 0] {
            sender.send((true, bytes)).await.unwrap();
        }
        drop(sender);
        let mut frames = Vec::new();
        while let Some(frame) = gathered.next().await {
            frames.push(frame.into_iter().map(|(_, bytes)| bytes).collect::<Vec<_>>());
        }
        assert_eq!(frames, [vec![4, 4], vec![4], vec![11], vec![0, 0, 0]]);
    }
}
