//! What `protox` and `prost-reflect` spend on a file. They have no limits of their own.

use std::ops::Range;

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};

/// The steps for a field or another small definition, for a message, and for a range or an option.
const DEFINITION_STEPS: usize = 1000;
const MESSAGE_STEPS: usize = 1500;
const DETAIL_STEPS: usize = 200;
/// The parser refuses deeper messages.
const MESSAGE_DEPTH_MAX: usize = 32;

/// The counts of the files so far.
#[derive(Debug, Default)]
pub(super) struct CompileCost {
    steps: usize,
    /// The most errors that the compiler can gather.
    pub(super) errors_max: usize,
    /// Extensions, options and defaults. Each is searched in a list that another file may have.
    searches: usize,
    longest_list: usize,
    extensions: usize,
    /// The most reserved ranges of one message that overlap an earlier one.
    overlaps: usize,
    /// An error can have a copy of any full name.
    longest_name: usize,
}

/// The full name around a definition.
#[derive(Clone, Copy)]
struct Scope {
    bytes: usize,
    depth: usize,
}

impl CompileCost {
    pub(super) fn steps(&self) -> usize {
        let searching = self.searches * (self.longest_list.max(self.extensions) / 4 + self.longest_name);
        self.steps.saturating_add(searching + self.extensions * self.overlaps * DEFINITION_STEPS)
    }

    pub(super) fn add_file(&mut self, file: &FileDescriptorProto) {
        let scope = Scope { bytes: file.name().len() + file.package().len(), depth: file.package().split('.').count() };
        self.steps += scope.bytes * scope.depth;
        self.add_options(file.options.as_ref().map_or(0, |it| it.uninterpreted_option.len()), scope);
        file.message_type.iter().for_each(|it| self.add_message(it, scope));
        file.enum_type.iter().for_each(|it| self.add_enum(it, scope));
        file.extension.iter().for_each(|it| self.add_field(it, scope));
        for service in &file.service {
            let inner = self.define(service.name(), scope);
            self.add_options(service.options.as_ref().map_or(0, |it| it.uninterpreted_option.len()), inner);
            for method in &service.method {
                let own = self.define(method.name(), inner);
                self.add_options(method.options.as_ref().map_or(0, |it| it.uninterpreted_option.len()), own);
            }
        }
        // Each error and each option searches the positions.
        self.steps += file.source_code_info.as_ref().map_or(0, |it| it.location.len()) * self.errors_max / 4;
    }

    /// A definition has several copies of its full name, and its type is looked up in each scope around it.
    fn define(&mut self, name: &str, scope: Scope) -> Scope {
        let own = Scope { bytes: scope.bytes + name.len() + 1, depth: scope.depth + 1 };
        self.steps += DEFINITION_STEPS + own.bytes * (4 + own.depth / 8) + 16 * own.depth;
        self.errors_max += 1;
        self.longest_name = self.longest_name.max(own.bytes);
        own
    }

    fn add_options(&mut self, count: usize, scope: Scope) {
        self.steps += count * (DETAIL_STEPS + scope.bytes * (1 + scope.depth / 8));
        self.errors_max += count;
        self.searches += count;
    }

    fn add_field(&mut self, field: &FieldDescriptorProto, scope: Scope) {
        let own = self.define(field.name(), scope);
        self.add_options(field.options.as_ref().map_or(0, |it| it.uninterpreted_option.len()), own);
        self.extensions += usize::from(field.extendee.is_some());
        self.searches += usize::from(field.extendee.is_some() || field.default_value.is_some());
    }

    fn add_message(&mut self, message: &DescriptorProto, scope: Scope) {
        let own = self.define(message.name(), scope);
        self.steps += MESSAGE_STEPS;
        self.add_options(message.options.as_ref().map_or(0, |it| it.uninterpreted_option.len()), own);
        message.field.iter().chain(&message.extension).for_each(|it| self.add_field(it, own));
        message.nested_type.iter().for_each(|it| self.add_message(it, own));
        message.enum_type.iter().for_each(|it| self.add_enum(it, own));
        for oneof in &message.oneof_decl {
            let inner = self.define(oneof.name(), own);
            self.add_options(oneof.options.as_ref().map_or(0, |it| it.uninterpreted_option.len()), inner);
        }

        let range_options = message.extension_range.iter().flat_map(|it| &it.options);
        self.add_options(range_options.map(|it| it.uninterpreted_option.len()).sum(), own);
        let reserved = message.reserved_range.iter().map(|it| it.start()..it.end());
        let extensible = message.extension_range.iter().map(|it| it.start()..it.end());
        self.add_ranges(reserved.chain(extensible).collect(), message.field.len(), own);
    }

    fn add_enum(&mut self, symbols: &EnumDescriptorProto, scope: Scope) {
        let own = self.define(symbols.name(), scope);
        self.add_options(symbols.options.as_ref().map_or(0, |it| it.uninterpreted_option.len()), own);
        for value in &symbols.value {
            let inner = self.define(value.name(), scope);
            self.add_options(value.options.as_ref().map_or(0, |it| it.uninterpreted_option.len()), inner);
        }
        self.longest_list = self.longest_list.max(symbols.value.len());
        let reserved =
            symbols.reserved_range.iter().map(|range| range.start().min(i32::MAX - 1)..range.end().saturating_add(1));
        self.add_ranges(reserved.collect(), symbols.value.len(), own);
    }

    /// Each number is compared with each range, and gets an error for each range that has it.
    fn add_ranges(&mut self, mut ranges: Vec<Range<i32>>, number_count: usize, scope: Scope) {
        self.steps += ranges.len() * (DETAIL_STEPS + number_count / 4);
        ranges.retain(|range| !range.is_empty());
        ranges.sort_by_key(|range| range.start);
        let overlaps = ranges.windows(2).filter(|pair| pair[1].start < pair[0].end).count();
        self.steps += overlaps * number_count * (DEFINITION_STEPS + scope.bytes);
        self.errors_max += overlaps * number_count;
        self.overlaps = self.overlaps.max(overlaps);
        self.longest_list = self.longest_list.max(ranges.len());
    }
}

/// The steps for the copies that the parser makes. Each field of an `extend` gets the name of the message, and each
/// range of `extensions` gets all options.
pub(super) fn parser_steps(source: &str) -> usize {
    let mut steps = position_steps(source);
    let mut longest_extendee = 0;
    let mut tokens = tokens(source).peekable();
    while let Some(token) = tokens.next() {
        match token {
            "extend" => {
                let name = tokens.by_ref().take_while(|it| !matches!(*it, "{" | ";"));
                longest_extendee = longest_extendee.max(name.map(str::len).sum());
            }
            "extensions" => {
                let ranges =
                    std::iter::from_fn(|| tokens.next_if(|token| !matches!(*token, "[" | ";" | "{" | "]" | "}")));
                let copies = ranges.filter(|it| *it == ",").count();
                let mut depth = i32::from(tokens.next_if_eq(&"[").is_some());
                while depth > 0
                    && let Some(inner) = tokens.next()
                {
                    depth += i32::from(inner == "[") - i32::from(inner == "]");
                    steps += copies * (DETAIL_STEPS + inner.len());
                }
            }
            "=" => steps += 4 * longest_extendee,
            _ => {}
        }
    }
    steps
}

/// The position of each token has the path through all messages around it.
fn position_steps(source: &str) -> usize {
    let mut depth = 0_usize;
    let steps = tokens(source).map(|token| {
        depth = (depth + usize::from(token == "{")).saturating_sub(usize::from(token == "}"));
        16 * depth.min(MESSAGE_DEPTH_MAX)
    });
    steps.sum()
}

/// Words, strings and signs, without comments.
fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
    let all = std::iter::from_fn(move || {
        rest = rest.trim_start();
        let end = match rest.chars().next()? {
            _ if rest.starts_with("//") || rest.starts_with('#') => rest.find('\n'),
            _ if rest.starts_with("/*") => rest[2..].find("*/").map(|at| at + 4),
            quote @ ('"' | '\'') => {
                let mut is_escaped = false;
                let is_end = |character| {
                    let is_end = character == quote && !is_escaped || character == '\n';
                    is_escaped = character == '\\' && !is_escaped;
                    is_end
                };
                rest[1..].find(is_end).map(|at| at + 2)
            }
            first if is_word(first) => rest.find(|it| !is_word(it)),
            sign => Some(sign.len_utf8()),
        };
        let token = &rest[..end.unwrap_or(rest.len())];
        rest = &rest[token.len()..];
        Some(token)
    });
    all.filter(|token| !token.starts_with(['/', '#']))
}
