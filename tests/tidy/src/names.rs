//! Reads the names that a source file defines, imports and uses. Macros are not expanded.

/// Segments. An absolute path begins with the name of its crate.
pub type Path<'a> = Vec<&'a str>;

#[derive(Default)]
pub struct Names<'a> {
    /// Absolute paths of the items of modules.
    pub items: Vec<Path<'a>>,
    /// Absolute paths of the modules under `#[cfg(test)]`. Their code is skipped.
    pub test_modules: Vec<Path<'a>>,
    /// Functions and constants of `impl` and `trait` blocks, each with whether it is public.
    pub members: Vec<(&'a str, bool)>,
    pub mentions: Vec<Mention<'a>>,
    /// Every identifier, with its line.
    pub words: Vec<(usize, &'a str)>,
}

pub struct Mention<'a> {
    pub line: usize,
    pub module: Path<'a>,
    /// As written.
    pub path: Path<'a>,
    pub role: Role<'a>,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Role<'a> {
    /// The name of a glob is `*`.
    Import {
        name: &'a str,
        is_public: bool,
    },
    MethodCall,
    Other,
}

pub fn read<'a>(module: Path<'a>, text: &'a str) -> Names<'a> {
    let mut reader = Reader { tokens: tokens(text), position: 0, module, names: Names::default() };
    reader.block(true);
    reader.names
}

struct Reader<'a> {
    tokens: Vec<(usize, &'a str)>,
    position: usize,
    module: Path<'a>,
    names: Names<'a>,
}

impl<'a> Reader<'a> {
    /// Reads through the closing brace.
    fn block(&mut self, is_module: bool) {
        let (mut is_public, mut is_test) = (false, false);
        loop {
            let token = self.take();
            match token {
                "" | "}" => return,
                "{" => self.block(false),
                "pub" => is_public = self.peek(0) != "(",
                "cfg" => is_test |= self.peek(1) == "test",
                "use" => self.import(Vec::new(), is_public),
                "mod" => self.module(is_test),
                "const" if self.peek(0) == "fn" => {}
                "fn" | "const" | "static" | "struct" | "enum" | "trait" | "type" if is_word(self.peek(0)) => {
                    let name = self.take();
                    if is_module {
                        self.names.items.push([&self.module[..], &[name]].concat());
                    } else {
                        self.names.members.push((name, is_public));
                    }
                }
                _ if is_word(token) => self.path(token),
                _ => {}
            }
            if matches!(token, "{" | ";" | "mod") {
                (is_public, is_test) = (false, false);
            }
        }
    }

    fn module(&mut self, is_test: bool) {
        let name = self.take();
        self.module.push(name);
        let kept = is_test.then(|| std::mem::take(&mut self.names));
        self.names.items.push(self.module.clone());
        if self.skip("{") {
            self.block(true);
        }
        if let Some(kept) = kept {
            self.names = kept;
            self.names.test_modules.push(self.module.clone());
        }
        self.module.pop();
    }

    /// Reads a `use` tree that continues `path`.
    fn import(&mut self, mut path: Path<'a>, is_public: bool) {
        match self.take() {
            "{" => {
                while !self.skip("}") && !self.peek(0).is_empty() {
                    self.import(path.clone(), is_public);
                    self.skip(",");
                }
                return;
            }
            "*" => return self.mention(path, Role::Import { name: "*", is_public }),
            "self" if !path.is_empty() => {}
            segment => path.push(segment),
        }
        if self.skip("::") {
            return self.import(path, is_public);
        }
        let name = if self.skip("as") { self.take() } else { path[path.len() - 1] };
        self.mention(path, Role::Import { name, is_public });
    }

    fn path(&mut self, first: &'a str) {
        let follows_dot = self.peek(-2) == "." && self.peek(-3) != ".";
        let mut path = vec![first];
        while self.peek(0) == "::" && is_word(self.peek(1)) {
            self.take();
            path.push(self.take());
        }
        // Any other single word is a variable, a field or a keyword.
        if path.len() > 1 || matches!(self.peek(0), "(" | "::") || first.starts_with(char::is_uppercase) {
            self.mention(path, if follows_dot { Role::MethodCall } else { Role::Other });
        }
    }

    fn mention(&mut self, path: Path<'a>, role: Role<'a>) {
        let line = self.tokens[self.position - 1].0;
        self.names.mentions.push(Mention { line, module: self.module.clone(), path, role });
    }

    fn peek(&self, distance: isize) -> &'a str {
        self.tokens.get(self.position.wrapping_add_signed(distance)).map_or("", |token| token.1)
    }

    fn skip(&mut self, token: &str) -> bool {
        let is_next = self.peek(0) == token;
        self.position += usize::from(is_next);
        is_next
    }

    /// Empty at the end of the file.
    fn take(&mut self) -> &'a str {
        let Some(&(line, token)) = self.tokens.get(self.position) else { return "" };
        self.position += 1;
        if is_word(token) {
            self.names.words.push((line, token));
        }
        token
    }
}

/// Each token with its line. A literal or a lifetime is one token, and comments are left out.
fn tokens(mut text: &str) -> Vec<(usize, &str)> {
    let (mut found, mut line) = (Vec::new(), 1);
    while !text.is_empty() {
        let (token, rest) = text.split_at(token_length(text));
        if !matches!(token.as_bytes(), [b' ' | b'\n' | b'\r' | b'\t', ..] | [b'/', b'/' | b'*', ..]) {
            found.push((line, token));
        }
        line += token.bytes().filter(|byte| *byte == b'\n').count();
        text = rest;
    }
    found
}

fn token_length(text: &str) -> usize {
    let through = |start: usize, end: &str| text[start..].find(end).map_or(text.len(), |at| start + at + end.len());
    let word = |text: &str| text.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_').count();
    match text.as_bytes() {
        [b' ', ..] => text.len() - text.trim_ascii_start().len(),
        [b'/', b'/', ..] => through(2, "\n"),
        [b'/', b'*', ..] => through(2, "*/"),
        [b':', b':', ..] => 2,
        [b'r', b'"', ..] | [b'r', b'#', b'"' | b'#', ..] => {
            let start = through(0, "\"");
            through(start, &format!("\"{}", &text[1..start - 1]))
        }
        [b'b', b'r', b'"' | b'#', ..] => 1,
        [b'"', rest @ ..] => {
            let mut at = 0;
            while at < rest.len() && rest[at] != b'"' {
                at += if rest[at] == b'\\' { 2 } else { 1 };
            }
            text.len().min(at + 2)
        }
        [b'\'', b'\\', _, ..] => through(3, "'"),
        [b'\'', ..] if text.chars().nth(2) == Some('\'') => through(1, "'"),
        [b'\'', ..] => 1 + word(&text[1..]),
        _ => word(text).max(text.chars().next().map_or(0, char::len_utf8)),
    }
}

fn is_word(token: &str) -> bool {
    matches!(token.as_bytes(), [b'a'..=b'z' | b'A'..=b'Z' | b'_', ..]) && !token.ends_with(['"', '#'])
}
