//! Reads the scripts. `README.md` describes their language.

use std::{fs, path::Path, time::Duration};

use crate::{driver::LANGUAGES, names, protobuf, term::Term};

const FOLDER: &str = "tests/cases/scripts";

/// A case, with one row of each of its tables.
#[derive(Default)]
pub(crate) struct Case {
    pub(crate) file: String,
    title: String,
    pub(crate) rules: Vec<String>,
    excluded: Vec<String>,
    pub(crate) lines: Vec<Line>,
}

pub(crate) struct Line {
    pub(crate) number: usize,
    pub(crate) text: String,
    pub(crate) languages: Vec<&'static str>,
    pub(crate) step: Step,
}

/// A command, an event or a call: its name and its fields.
#[derive(Clone)]
pub(crate) struct Message {
    pub(crate) name: Term,
    pub(crate) fields: Term,
}

#[derive(Clone)]
pub(crate) enum Answer {
    Silence,
    Fields(Term),
}

pub(crate) enum Step {
    Connect(Term),
    Send(Message),
    Expect(Message),
    Poll(Message, Message),
    Call(Message, Answer),
    Keep(String, Message),
    AnswerKept(String, Answer),
    Cancelled(String),
    Always(Message, Answer),
    /// Ends the standing answers for a method.
    NoLonger(String),
    Count(Term, Message),
    /// The numbers of the nodes, as a pattern, and their new fields.
    Configure(Term, Term),
    Stop(usize),
    Quiet(Duration),
}

impl Case {
    pub(crate) fn name(&self) -> String {
        format!("{}: {}", self.file, self.title)
    }

    pub(crate) fn is_for(&self, language: &str) -> bool {
        !self.excluded.iter().any(|name| name == language)
    }

    pub(crate) fn stops(&self, node: usize) -> bool {
        let mut steps = self.lines.iter().map(|line| &line.step);
        steps.any(|step| matches!(step, Step::Stop(it) if *it == node))
    }

    fn add(&mut self, number: usize, text: &str) -> Result<(), String> {
        let text = expand(text)?;
        match first_word(&text) {
            ("rules", names) => self.rules.extend(names.split(' ').map(str::to_owned)),
            ("except", rest) => {
                let (names, _reason) = rest.split_once(": ").ok_or("give a reason after `: `")?;
                let names = languages(names)?.into_iter();
                self.excluded.extend(names.map(str::to_owned));
            }
            ("times", rest) => {
                let (count, rest) = first_word(rest);
                for n in 1..=number_in::<usize>(count)? {
                    self.add(number, &substitute(rest, "n", &n.to_string()))?;
                }
            }
            _ => {
                let only = text.strip_prefix('(').and_then(|it| it.split_once(") "));
                let (languages, step) = match only {
                    Some((names, step)) => (languages(names)?, parse_step(step)?),
                    None => (LANGUAGES.to_vec(), parse_step(&text)?),
                };
                self.lines.push(Line {
                    number,
                    text,
                    languages,
                    step,
                });
            }
        }
        Ok(())
    }
}

pub(crate) fn read_all() -> Vec<Case> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(FOLDER);
    let entries = fs::read_dir(&folder).expect("the scripts exist");
    let mut names: Vec<_> = entries.flatten().map(|it| it.file_name()).collect();
    names.sort();
    let cases = names.iter().flat_map(|name| {
        let text = fs::read_to_string(folder.join(name)).expect("a script is text");
        parse(&format!("{FOLDER}/{}", name.display()), &text)
    });
    cases.collect()
}

/// Panics with the line of a mistake.
pub(crate) fn parse(file: &str, text: &str) -> Vec<Case> {
    let lines = (1..).zip(text.lines().map(str::trim));
    let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let lines: Vec<(usize, &str)> = lines.collect();
    let is_title = |line: &(usize, &str)| line.1.starts_with("case ");
    let (common, lines) = lines.split_at(lines.iter().position(is_title).unwrap_or_default());
    let mut cases = Vec::new();
    for block in lines.chunk_by(|_, next| !is_title(next)) {
        for (outer, inner) in rows(common).into_iter().flat_map(|outer| {
            let inner = rows(block).into_iter();
            inner.map(move |inner| (outer, inner))
        }) {
            let tables = [(common, outer), (block, inner)].into_iter();
            let choices = tables.filter_map(|(lines, row)| row.filter(|_| rows(lines).len() > 1));
            let labels: String = choices.map(|(line, _)| format!(", row {line}")).collect();
            let mut case = Case {
                file: file.to_owned(),
                title: format!("{}{labels}", first_word(block[0].1).1),
                ..Case::default()
            };
            let steps = common.iter().chain(&block[1..]);
            for (number, line) in steps.filter(|(_, line)| !line.starts_with("each ")) {
                let line = fill(&fill(line, inner), outer);
                if let Err(mistake) = case.add(*number, &line) {
                    panic!("{file}:{number}: {mistake}");
                }
            }
            cases.push(case);
        }
    }
    cases
}

/// The number and the text of a line `each`, if the table has any.
type Row<'a> = Option<(usize, &'a str)>;

fn rows<'a>(lines: &[(usize, &'a str)]) -> Vec<Row<'a>> {
    let row = |(number, line): &(usize, &'a str)| Some((*number, line.strip_prefix("each ")?));
    let rows: Vec<_> = lines.iter().filter_map(row).map(Some).collect();
    if rows.is_empty() { vec![None] } else { rows }
}

/// Replaces each `$name` with its text in the row.
fn fill(line: &str, row: Row<'_>) -> String {
    let (mut line, mut rest) = (line.to_owned(), row.unwrap_or_default().1);
    while let Some((name, after)) = rest.split_once('=') {
        let quoted = after.strip_prefix('`').and_then(|it| it.split_once('`'));
        let (text, after) = quoted.unwrap_or_else(|| first_word(after));
        line = substitute(&line, name.trim(), text);
        rest = after;
    }
    line
}

fn substitute(line: &str, name: &str, text: &str) -> String {
    let variable = format!("${name}");
    let mut parts = line.split(&variable);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |line, part| {
        let is_longer_name = part.starts_with(|it: char| it.is_alphanumeric() || it == '_');
        line + if is_longer_name { &variable } else { text } + part
    })
}

/// Replaces `<x*3>` with `xxx`, and the item `x<1..3>` of a list with `x1 x2 x3`.
fn expand(line: &str) -> Result<String, String> {
    for (start, _) in line.match_indices('<') {
        let (before, rest) = (&line[..start], &line[start + 1..]);
        let Some((inner, after)) = rest.split_once('>').filter(|it| !it.0.contains(' ')) else {
            continue;
        };
        let text = if let Some((text, count)) = inner.rsplit_once('*') {
            text.repeat(number_in(count)?)
        } else if let Some((first, last)) = inner.split_once("..") {
            let prefix = before.rsplit([' ', '[']).next().unwrap_or_default();
            let numbers = (number_in::<u32>(first)?..=number_in(last)?).map(|it| it.to_string());
            numbers.collect::<Vec<_>>().join(&format!(" {prefix}"))
        } else {
            continue;
        };
        return expand(&format!("{before}{text}{after}"));
    }
    Ok(line.to_owned())
}

fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    (word, rest.trim_start())
}

fn number_in<T: std::str::FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("`{text}` is no number"))
}

/// Parses `go java`, or `not rust`.
fn languages(names: &str) -> Result<Vec<&'static str>, String> {
    let excluded = names.strip_prefix("not ");
    let names: Vec<_> = excluded.unwrap_or(names).split(' ').collect();
    if let Some(name) = names.iter().find(|name| !LANGUAGES.contains(name)) {
        return Err(format!("`{name}` is none of {LANGUAGES:?}"));
    }
    let is_meant = |name: &&str| names.contains(name) == excluded.is_none();
    Ok(LANGUAGES.into_iter().filter(is_meant).collect())
}

pub(crate) fn parse_step(text: &str) -> Result<Step, String> {
    let (left, right) = text.split_once(" -> ").unwrap_or((text, ""));
    let answer = || match right.trim() {
        "silence" => Ok(Answer::Silence),
        fields => Term::fields(fields.strip_prefix("usual").unwrap_or(fields)).map(Answer::Fields),
    };
    let (keyword, rest) = first_word(left);
    Ok(match (keyword, keyword.strip_prefix('@')) {
        (_, Some(name)) => match rest {
            "" => Step::AnswerKept(name.to_owned(), answer()?),
            "is cancelled" => Step::Cancelled(name.to_owned()),
            _ => Step::Keep(name.to_owned(), call(rest)?),
        },
        ("connect", _) => Step::Connect(for_driver(left)?.fields),
        (">", _) => Step::Send(for_driver(rest)?),
        ("<", _) => Step::Expect(for_driver(rest)?),
        ("poll", _) => Step::Poll(for_driver(rest)?, for_driver(right)?),
        ("always", _) => Step::Always(call(rest)?, answer()?),
        ("no", _) => {
            let method = rest.strip_prefix("longer ");
            Step::NoLonger(method.ok_or("write `no longer METHOD`")?.to_owned())
        }
        ("count", _) => {
            let (count, rest) = Term::first(rest)?;
            Step::Count(count, call(rest)?)
        }
        ("node", _) => {
            let (nodes, rest) = Term::first(rest)?;
            Step::Configure(nodes, Term::fields(rest)?)
        }
        ("stop", _) => Step::Stop(number_in(rest)?),
        ("quiet", _) => Step::Quiet(Duration::from_millis(number_in(rest)?)),
        _ => Step::Call(call(left)?, answer()?),
    })
}

fn message(text: &str) -> Result<Message, String> {
    let (name, rest) = Term::first(text)?;
    let fields = Term::fields(rest)?;
    Ok(Message { name, fields })
}

/// Parses a command or an event.
fn for_driver(text: &str) -> Result<Message, String> {
    let message = message(text)?;
    names::check_for_driver(first_word(text).0, &message)?;
    Ok(message)
}

fn call(text: &str) -> Result<Message, String> {
    let (methods, _) = first_word(text);
    let is_method = |name| name == "log" || protobuf::is_method(name);
    if methods != "*" && !methods.split('|').all(is_method) {
        return Err(format!("`{methods}` is no step, and no method"));
    }
    let mut message = message(text)?;
    names::check_call(methods, &message)?;
    if methods == "*" {
        message.name = Term::Not(Term::Scalar("log".into()).into());
    }
    Ok(message)
}
