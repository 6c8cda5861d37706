"""Plants changes in a small crate, and runs the real rustdoc on it."""

import json
import tempfile
import unittest
from pathlib import Path

import rustdoc
from rust_api import Api

RELEASED = """
#[derive(Clone)] pub enum Call { Join(u8), Leave }
pub struct Limits { pub bytes: u32 }
pub struct Session { state: u16 }
impl Session { pub const fn on(&self, call: Call) {} }
pub trait Store { fn read(&self) {} }
pub mod old { pub use crate::Limits; }
#[doc(hidden)] pub mod own { pub enum Call {} pub fn step() {} }
"""


def api(code: str) -> Api:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "a.rs").write_text(code)
        words = ["rustdoc", "a.rs", "--edition=2024", "--crate-type=lib", "--output=-", *rustdoc.FLAGS]
        return Api([json.loads(rustdoc.run(words, Path(folder), RUSTC_BOOTSTRAP="1"))])


class Comparison(unittest.TestCase):
    def setUp(self) -> None:
        self.released = api(RELEASED).listing()

    def test_each_break_is_found_at_its_path(self) -> None:
        for old, new, path in [
            ("Leave", "Leave, #[doc(hidden)] Sync", "a::Call"),
            ("#[derive(Clone)]", "", "a::Call"),
            ("#[derive(Clone)]", "#[derive(Clone)] #[non_exhaustive]", "a::Call"),
            ("Join(u8)", "Join(i8)", "a::Call::Join.0"),
            ("bytes: u32", "bytes: u32, count: u32", "a::Limits"),
            ("state: u16", "state: std::rc::Rc<u16>", "a::Session"),
            ("call: Call", "call: own::Call", "a::Session::on"),
            ("const fn", "fn", "a::Session::on"),
            ("pub const", "pub(crate) const", "a::Session::on"),
            ("read(&self) {}", "read(&self);", "a::Store"),
            ("pub use crate::Limits;", "pub struct Limits { pub bytes: u32 }", "a::old::Limits"),
        ]:
            with self.subTest(old=old, new=new):
                problems = api(RELEASED.replace(old, new)).broken(self.released)
                self.assertEqual({problem.split()[0] for problem in problems}, {path})

    def test_items_may_move_and_hidden_ones_may_change(self) -> None:
        changed = RELEASED.replace("step", "advance").replace("state: u16", "other: u64")
        changed = changed.replace("call: Call", "request: <Limits as std::ops::Not>::Output")
        changed += "impl std::ops::Not for Limits { type Output = Call; fn not(self) -> Call { Call::Leave } }"
        moved = api(f"mod compat {{ {changed} }} pub use compat::*; #[doc(hidden)] pub use compat::Call as C;")
        self.assertEqual((moved.broken(self.released), moved.added(self.released)), ({}, []))

    def test_new_items_must_be_hidden(self) -> None:
        more = "pub mod new { pub struct Inner; } impl Call { pub fn shown() {} #[doc(hidden)] pub fn hidden() {} } pub use own::step;"
        self.assertEqual(api(RELEASED + more).added(self.released), ["a::Call::shown", "a::new::Inner", "a::step"])


if __name__ == "__main__":
    unittest.main()
