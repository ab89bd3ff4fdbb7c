//! The fields of a step, which are values to send or patterns to match.

use std::{borrow::Cow, collections::BTreeMap};

use serde_json::{Value, json};

/// The values of `$name`.
pub(crate) type Variables = BTreeMap<String, Value>;

#[derive(Clone, Debug)]
pub(crate) enum Term {
    Scalar(Value),
    Variable(String),
    List(Vec<Term>),
    /// A name with dots is a path. As a pattern, this ignores further fields.
    Fields(Vec<(String, Term)>),
    Range(u64, u64),
    Contains(Box<Term>),
    Not(Box<Term>),
    Either(Box<Term>, Box<Term>),
}

impl Term {
    /// Parses `name=value ...`.
    pub(crate) fn fields(text: &str) -> Result<Self, String> {
        let mut parser = Parser(text);
        let fields = parser.fields()?;
        match parser.0 {
            "" => Ok(fields),
            rest => Err(format!("cannot read `{rest}`")),
        }
    }

    /// Parses a value at the start of `text`, and returns it with the rest.
    pub(crate) fn first(text: &str) -> Result<(Self, &str), String> {
        let mut parser = Parser(text);
        Ok((parser.term()?, parser.0.trim_start()))
    }

    /// Returns the field `name`, if it is a plain value.
    pub(crate) fn scalar(&self, name: &str) -> Option<Value> {
        let Self::Fields(fields) = self else {
            return None;
        };
        let (_, term) = fields.iter().find(|(it, _)| it == name)?;
        term.value(&Variables::new()).ok()
    }

    pub(crate) fn value(&self, variables: &Variables) -> Result<Value, String> {
        match self {
            Self::Scalar(value) => Ok(value.clone()),
            Self::Variable(name) => {
                let value = variables.get(name).cloned();
                value.ok_or_else(|| format!("${name} has no value"))
            }
            Self::List(terms) => terms.iter().map(|term| term.value(variables)).collect(),
            Self::Fields(fields) => {
                let mut object = json!({});
                for (path, term) in fields {
                    let slot = path.split('.').fold(&mut object, |it, name| &mut it[name]);
                    *slot = term.value(variables)?;
                }
                Ok(object)
            }
            pattern => Err(format!("{pattern:?} is a pattern, and cannot be sent")),
        }
    }

    /// Returns the names of all fields, also of nested ones, as paths with dots.
    pub(crate) fn paths(&self) -> Vec<String> {
        let of_field = |(name, term): &(String, Self)| {
            let nested = term
                .paths()
                .into_iter()
                .map(|path| format!("{name}.{path}"));
            nested.chain([name.clone()]).collect::<Vec<_>>()
        };
        match self {
            Self::Fields(fields) => fields.iter().flat_map(of_field).collect(),
            Self::List(terms) => terms.iter().flat_map(Self::paths).collect(),
            Self::Contains(term) | Self::Not(term) => term.paths(),
            Self::Either(a, b) => [a.paths(), b.paths()].concat(),
            Self::Scalar(_) | Self::Variable(_) | Self::Range(..) => Vec::new(),
        }
    }

    /// For a pattern without variables.
    pub(crate) fn accepts(&self, value: impl Into<Value>) -> bool {
        let value = value.into();
        self.bind(&value, &Variables::new(), &mut Variables::new())
    }

    /// Returns whether `value` matches. Variables that are not `known` take their values, and are added to `new`.
    pub(crate) fn bind(&self, value: &Value, known: &Variables, new: &mut Variables) -> bool {
        match self {
            Self::Scalar(expected) => text(expected) == text(value),
            Self::Variable(name) => {
                let expected = match known.get(name) {
                    Some(expected) => expected,
                    None => new.entry(name.clone()).or_insert_with(|| value.clone()),
                };
                !value.is_null() && text(expected) == text(value)
            }
            Self::List(terms) => value.as_array().is_some_and(|values| {
                let mut pairs = terms.iter().zip(values);
                terms.len() == values.len() && pairs.all(|(it, value)| it.bind(value, known, new))
            }),
            Self::Fields(fields) => fields
                .iter()
                .all(|(path, term)| term.bind(&lookup(value, path), known, new)),
            Self::Range(least, most) => {
                let number = text(value).parse::<u64>();
                number.is_ok_and(|number| (*least..=*most).contains(&number))
            }
            Self::Contains(part) => {
                let part = part.value(known);
                part.is_ok_and(|part| text(value).contains(&*text(&part)))
            }
            Self::Not(term) => !term.bind(value, known, new),
            Self::Either(a, b) => a.bind(value, known, new) || b.bind(value, known, new),
        }
    }
}

/// Numbers equal their digits, because drivers print tokens as strings.
fn text(value: &Value) -> Cow<'_, str> {
    let text = value.as_str();
    text.map_or_else(|| value.to_string().into(), Cow::from)
}

/// Follows a path of names and indexes. `length` counts the items of a list, or the Unicode scalars of a string.
fn lookup(value: &Value, path: &str) -> Value {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    let found = match value {
        _ if name.is_empty() => return value.clone(),
        Value::String(text) if name == "length" => return text.chars().count().into(),
        Value::Array(values) if name == "length" => return values.len().into(),
        Value::Array(values) => name.parse().ok().and_then(|it: usize| values.get(it)),
        Value::Object(object) => {
            // The names of HTTP headers differ in their letter case.
            let field = object.iter().find(|(it, _)| it.eq_ignore_ascii_case(name));
            field.map(|(_, value)| value)
        }
        _ => None,
    };
    found.map_or(Value::Null, |value| lookup(value, rest))
}

/// The text that is left.
struct Parser<'a>(&'a str);

impl<'a> Parser<'a> {
    fn skip(&mut self, prefix: char) -> bool {
        let rest = self.0.strip_prefix(prefix);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn until(&mut self, ends: &[char]) -> &'a str {
        let (taken, rest) = self.0.split_at(self.0.find(ends).unwrap_or(self.0.len()));
        self.0 = rest;
        taken
    }

    /// Skips spaces, and returns whether a further item follows.
    fn has_more(&mut self) -> bool {
        self.0 = self.0.trim_start();
        !self.0.is_empty() && !self.0.starts_with([']', '}'])
    }

    fn close(&mut self, end: char, term: Term) -> Result<Term, String> {
        let is_closed = self.skip(end);
        is_closed
            .then_some(term)
            .ok_or_else(|| format!("`{end}` is missing"))
    }

    fn fields(&mut self) -> Result<Term, String> {
        let mut fields = Vec::new();
        while self.has_more() {
            let name = self.until(&['=', ' ']);
            if !self.skip('=') {
                return Err(format!("`{name}` needs `=` and a value"));
            }
            fields.push((name.to_owned(), self.term()?));
        }
        Ok(Term::Fields(fields))
    }

    fn term(&mut self) -> Result<Term, String> {
        let term = self.operand()?;
        if self.skip('|') {
            return Ok(Term::Either(term.into(), self.term()?.into()));
        }
        Ok(term)
    }

    fn operand(&mut self) -> Result<Term, String> {
        if self.skip('!') {
            Ok(Term::Not(self.operand()?.into()))
        } else if self.skip('~') {
            Ok(Term::Contains(self.operand()?.into()))
        } else if self.skip('{') {
            let fields = self.fields()?;
            self.close('}', fields)
        } else if self.skip('[') {
            let mut terms = Vec::new();
            while self.has_more() {
                terms.push(self.term()?);
            }
            self.close(']', Term::List(terms))
        } else if self.skip('\'') {
            let text = self.until(&['\'']);
            self.close('\'', Term::Scalar(text.into()))
        } else if self.0.starts_with('"') {
            let mut values = serde_json::Deserializer::from_str(self.0).into_iter::<Value>();
            let text = values.next().and_then(Result::ok);
            let text = text.ok_or_else(|| format!("`{}` is no string of JSON", self.0))?;
            self.0 = &self.0[values.byte_offset()..];
            Ok(Term::Scalar(text))
        } else {
            word(self.until(&[' ', ']', '}', '|']))
        }
    }
}

fn word(word: &str) -> Result<Term, String> {
    if let Some(name) = word.strip_prefix('$') {
        return Ok(Term::Variable(name.to_owned()));
    }
    match word.split_once("..") {
        None if word.is_empty() => Err("a value is missing".to_owned()),
        None => Ok(Term::Scalar(word.parse().unwrap_or_else(|_| word.into()))),
        Some((least, most)) => {
            let bound = |text: &str, default| match text {
                "" => Ok(default),
                _ => text.parse().map_err(|_| format!("`{word}` is no range")),
            };
            Ok(Term::Range(bound(least, 0)?, bound(most, u64::MAX)?))
        }
    }
}
