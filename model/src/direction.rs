//! The two directions of a subscriber's traffic, and a pair with a value for each.

use crate::Rate;
use std::ops::{Index, IndexMut};

/// A direction of a subscriber's traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Towards the subscriber: the download.
    Down,
    /// From the subscriber: the upload.
    Up,
}

impl Rate {
    /// Returns the rate of one direction; 0 means unlimited.
    #[must_use]
    pub const fn bps(self, direction: Direction) -> u64 {
        match direction {
            Direction::Down => self.down_bps,
            Direction::Up => self.up_bps,
        }
    }
}

/// A value for each direction. Pairs sort by the download, and then by the upload.
///
/// It has no serialised form, because each frozen format has its own order of the directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DownAndUp<T> {
    /// The value for the download.
    pub down: T,
    /// The value for the upload.
    pub up: T,
}

impl<T> DownAndUp<T> {
    /// Returns a pair with the same value for both directions.
    #[must_use]
    pub fn both(value: T) -> Self
    where
        T: Clone,
    {
        Self { down: value.clone(), up: value }
    }

    /// Computes the value of each direction.
    #[must_use]
    pub fn from_fn(mut value: impl FnMut(Direction) -> T) -> Self {
        Self { down: value(Direction::Down), up: value(Direction::Up) }
    }

    /// Converts the value of each direction.
    #[must_use]
    pub fn map<U>(self, mut convert: impl FnMut(T) -> U) -> DownAndUp<U> {
        DownAndUp { down: convert(self.down), up: convert(self.up) }
    }
}

impl DownAndUp<u64> {
    /// Adds another pair, direction by direction.
    #[must_use]
    pub const fn saturating_add(self, other: Self) -> Self {
        Self { down: self.down.saturating_add(other.down), up: self.up.saturating_add(other.up) }
    }
}

impl<T> Index<Direction> for DownAndUp<T> {
    type Output = T;

    fn index(&self, direction: Direction) -> &T {
        match direction {
            Direction::Down => &self.down,
            Direction::Up => &self.up,
        }
    }
}

impl<T> IndexMut<Direction> for DownAndUp<T> {
    fn index_mut(&mut self, direction: Direction) -> &mut T {
        match direction {
            Direction::Down => &mut self.down,
            Direction::Up => &mut self.up,
        }
    }
}
