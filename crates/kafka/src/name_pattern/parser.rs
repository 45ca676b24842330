//! Reads the structure of a pattern: groups, flags, alternatives and repetitions.

use std::collections::{HashMap, HashSet};
use std::mem;

use regex_automata::util::look::Look;

use crate::name_pattern::alphabet::{AlphabetBuilder, SetId};
use crate::name_pattern::classes::{Case, ClassReader};
use crate::name_pattern::cursor::Cursor;
use crate::name_pattern::error::{InvalidPattern, Mistake};
use crate::name_pattern::limits::NESTING_MAX;
use crate::name_pattern::named_classes::{complement, of_ranges};
use crate::name_pattern::shared_loops;
use crate::name_pattern::tree::{Count, Node, Shape, Tree};

pub(super) fn parse(pattern: &str) -> Result<Tree, InvalidPattern> {
    let parser = Parser {
        cursor: Cursor::new(pattern),
        classes: ClassReader::new(pattern),
        alphabet: AlphabetBuilder::default(),
        known_atoms: HashMap::new(),
        group_names: HashSet::new(),
        group: Group::new(Flags::OFF),
        outer_groups: Vec::new(),
    };
    parser.finish()
}

struct Parser<'a> {
    cursor: Cursor<'a>,
    classes: ClassReader,
    alphabet: AlphabetBuilder,
    known_atoms: HashMap<Atom, SetId>,
    group_names: HashSet<&'a str>,
    /// The innermost open group. The pattern itself is the outermost one.
    group: Group,
    outer_groups: Vec<Group>,
}

impl Parser<'_> {
    fn finish(mut self) -> Result<Tree, InvalidPattern> {
        let mut may_repeat = true;
        while !self.cursor.rest.is_empty() {
            match self.cursor.repetition()? {
                Some(_) if !may_repeat => return Err(self.cursor.error(Mistake::DoubleRepetition)),
                Some(count) => {
                    may_repeat = false;
                    self.repeat_last(count)?;
                }
                None => {
                    // RE2J refuses `{*` as it refuses `**`, although this `{` is a literal.
                    may_repeat = !self.cursor.rest.starts_with('{');
                    self.token()?;
                }
            }
        }
        if !self.outer_groups.is_empty() {
            return Err(self.cursor.error(Mistake::UnclosedGroup));
        }
        Ok(Tree { root: self.group.finish()?, alphabet: self.alphabet.finish()? })
    }

    fn repeat_last(&mut self, count: Count) -> Result<(), InvalidPattern> {
        let body = self.group.sequence.pop().ok_or_else(|| self.cursor.error(Mistake::NothingToRepeat))?;
        self.push(Shape::Repetition { body: Box::new(body), count })
    }

    fn token(&mut self) -> Result<(), InvalidPattern> {
        let Flags { case, dot, .. } = self.group.flags;
        if self.cursor.eat("(?P<") || self.cursor.eat("(?<") {
            self.open_named_group()
        } else if self.cursor.eat("(?") {
            self.change_flags()
        } else if self.cursor.eat("(") {
            self.open_group()
        } else if self.cursor.eat(")") {
            self.close_group()
        } else if self.cursor.eat("|") {
            self.group.end_alternative()
        } else if self.cursor.eat(".") {
            self.push_atom(dot)
        } else if self.cursor.eat(r"\Q") {
            let quoted = self.cursor.until(r"\E").unwrap_or_else(|| mem::take(&mut self.cursor.rest));
            quoted.chars().try_for_each(|character| self.push_atom(Atom::Literal { code: character.into(), case }))
        } else if let Some(look) = self.assertion() {
            self.push(Shape::Assertion(look))
        } else if let Some(class) = self.classes.maybe_read(&mut self.cursor, case)? {
            let set = self.alphabet.add(&class)?;
            self.push(Shape::Character(set))
        } else {
            let code = self.cursor.code_point()?;
            self.push_atom(Atom::Literal { code, case })
        }
    }

    fn assertion(&mut self) -> Option<Look> {
        let mut ahead = self.cursor;
        let look = match ahead.character()? {
            '^' => self.group.flags.caret,
            '$' => self.group.flags.caret.reversed(),
            '\\' if ahead.eat("A") => Look::Start,
            '\\' if ahead.eat("z") => Look::End,
            '\\' if ahead.eat("b") => Look::WordAscii,
            '\\' if ahead.eat("B") => Look::WordAsciiNegate,
            _ => return None,
        };
        self.cursor = ahead;
        Some(look)
    }

    fn open_named_group(&mut self) -> Result<(), InvalidPattern> {
        let name = self.cursor.run(usize::MAX, |byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        if name.is_empty() || !self.cursor.eat(">") || !self.group_names.insert(name) {
            return Err(self.cursor.error(Mistake::GroupName));
        }
        self.open_group()
    }

    /// Reads the rest of `(?on-off)` or of `(?on-off:`.
    fn change_flags(&mut self) -> Result<(), InvalidPattern> {
        let is_flag = |byte: &u8| b"imsU".contains(byte);
        let turned_on = self.cursor.run(usize::MAX, is_flag);
        let turned_off = self.cursor.eat("-").then(|| self.cursor.run(usize::MAX, is_flag));
        match self.cursor.character().filter(|_| turned_off != Some("")) {
            Some(':') => self.open_group()?,
            Some(')') => {}
            _ => return Err(self.cursor.error(Mistake::Flags)),
        }
        self.group.flags.set(turned_on, Flags::ON);
        self.group.flags.set(turned_off.unwrap_or_default(), Flags::OFF);
        Ok(())
    }

    fn open_group(&mut self) -> Result<(), InvalidPattern> {
        if self.outer_groups.len() == NESTING_MAX {
            return Err(InvalidPattern::TooDeep);
        }
        let inner = Group::new(self.group.flags);
        self.outer_groups.push(mem::replace(&mut self.group, inner));
        Ok(())
    }

    fn close_group(&mut self) -> Result<(), InvalidPattern> {
        let outer = self.outer_groups.pop().ok_or_else(|| self.cursor.error(Mistake::UnopenedGroup))?;
        let inner = mem::replace(&mut self.group, outer);
        self.group.sequence.push(inner.finish()?);
        Ok(())
    }

    fn push_atom(&mut self, atom: Atom) -> Result<(), InvalidPattern> {
        if let Some(&set) = self.known_atoms.get(&atom) {
            return self.push(Shape::Character(set));
        }
        let class = match atom {
            Atom::Literal { code, case } => self.classes.literal(code, case)?,
            Atom::AnyButNewline => complement(&of_ranges(&['\n'..='\n'])),
            Atom::Any => of_ranges(&['\0'..=char::MAX]),
        };
        let set = self.alphabet.add(&class)?;
        self.known_atoms.insert(atom, set);
        self.push(Shape::Character(set))
    }

    fn push(&mut self, shape: Shape) -> Result<(), InvalidPattern> {
        self.group.sequence.push(Node::new(shape)?);
        Ok(())
    }
}

/// A token that long patterns have thousands of times, so that its set is computed only once.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Atom {
    Literal { code: u32, case: Case },
    AnyButNewline,
    Any,
}

struct Group {
    flags: Flags,
    alternatives: Vec<Node>,
    /// The alternative that is being read.
    sequence: Vec<Node>,
}

impl Group {
    fn new(flags: Flags) -> Self {
        Self { flags, alternatives: Vec::new(), sequence: Vec::new() }
    }

    fn end_alternative(&mut self) -> Result<(), InvalidPattern> {
        self.alternatives.push(Node::new(Shape::Sequence(mem::take(&mut self.sequence).into()))?);
        Ok(())
    }

    fn finish(mut self) -> Result<Node, InvalidPattern> {
        self.end_alternative()?;
        shared_loops::join(self.alternatives)
    }
}

/// What letters, `^` and `.` mean at present.
#[derive(Clone, Copy)]
struct Flags {
    case: Case,
    caret: Look,
    dot: Atom,
}

impl Flags {
    const OFF: Self = Self { case: Case::Exact, caret: Look::Start, dot: Atom::AnyButNewline };
    const ON: Self = Self { case: Case::Folded, caret: Look::StartLF, dot: Atom::Any };

    fn set(&mut self, letters: &str, source: Self) {
        for letter in letters.chars() {
            match letter {
                'i' => self.case = source.case,
                'm' => self.caret = source.caret,
                's' => self.dot = source.dot,
                // `U` only swaps greedy and lazy repetitions.
                _ => {}
            }
        }
    }
}
