//! Gives parsed parts their values, within the limits on size and work.

use std::{borrow::Cow, mem};

use crate::{
    ExpandError, RESULT_BYTES, Variables, WORK,
    parse::{Operator, Part, PartKind, Variable},
    pattern,
};

/// The state of one expansion.
pub(crate) struct Evaluator<'a> {
    variables: &'a dyn Variables,
    work_left: usize,
}

impl<'a> Evaluator<'a> {
    pub(crate) fn new(variables: &'a dyn Variables) -> Self {
        Self { variables, work_left: WORK }
    }

    pub(crate) fn join(&mut self, parts: &[Part<'a>]) -> Result<String, ExpandError> {
        let mut text = String::new();
        for part in parts {
            let value = self.value(part)?;
            self.append(&mut text, &value)?;
        }
        Ok(text)
    }

    pub(crate) fn split(&mut self, parts: &[Part<'a>]) -> Result<Vec<String>, ExpandError> {
        let (mut words, mut word, mut bytes) = (Vec::new(), String::new(), 0);
        for part in parts {
            let value = self.value(part)?;
            bytes += value.len();
            if bytes > RESULT_BYTES {
                return Err(ExpandError::TooLarge);
            }
            let may_split = matches!(part.kind, PartKind::Space | PartKind::Variable(_));
            for character in value.chars() {
                if !(may_split && character.is_whitespace()) {
                    word.push(character);
                } else if !word.is_empty() {
                    words.push(mem::take(&mut word));
                }
            }
        }
        words.extend((!word.is_empty()).then_some(word));
        Ok(words)
    }

    pub(crate) fn display(&mut self, parts: &[Part<'a>]) -> Result<String, ExpandError> {
        let mut text = String::new();
        for part in parts {
            let shown = match &part.kind {
                PartKind::Quoted(quote, inner) => format!("{quote}{}{quote}", self.display(inner)?).into(),
                PartKind::Variable(variable) if self.variables.get(variable.name).is_some() => self.substitute(variable)?,
                _ => part.source.into(),
            };
            self.append(&mut text, &shown)?;
        }
        Ok(text)
    }

    fn value(&mut self, part: &Part<'a>) -> Result<Cow<'a, str>, ExpandError> {
        match &part.kind {
            PartKind::Space => Ok(part.source.into()),
            PartKind::Literal(text) => Ok(Cow::Borrowed(*text)),
            PartKind::Quoted(_, inner) => self.join(inner).map(Cow::Owned),
            PartKind::Variable(variable) => self.substitute(variable),
        }
    }

    fn substitute(&mut self, variable: &Variable<'a>) -> Result<Cow<'a, str>, ExpandError> {
        // Unlike a shell, BuildKit also evaluates an operand that it does not use, so `${SET:-${UNSET?}}` fails.
        let operand = self.join(&variable.operand)?;
        let found = self.variables.get(variable.name);
        let value = found.unwrap_or_default();
        let is_set = found.is_some() && !(variable.empty_is_unset && value.is_empty());
        Ok(match (&variable.operator, is_set) {
            (Operator::Default | Operator::Require, true) => value.into(),
            (Operator::Default, false) | (Operator::Alternative, true) => operand.into(),
            (Operator::Alternative, false) => "".into(),
            (Operator::Require, false) => {
                let state = if found.is_some() { "empty" } else { "unset" };
                let message = if operand.is_empty() { format!("is not allowed to be {state}") } else { operand };
                return Err(ExpandError::Required { name: variable.name.to_owned(), message });
            }
            (Operator::Unsupported(modifier), _) => return Err(ExpandError::Modifier((*modifier).to_owned())),
            (Operator::Trim(side), _) => {
                self.charge((operand.len() + 1).saturating_mul(value.len()))?;
                pattern::trim(value, &operand, *side)?.into()
            }
            (Operator::Replace { pattern, all }, _) => {
                let pattern = self.join(pattern)?;
                self.charge((pattern.len() + operand.len() + 1).saturating_mul(value.len()))?;
                pattern::replace(value, &pattern, &operand, *all)?
            }
        })
    }

    fn append(&mut self, text: &mut String, piece: &str) -> Result<(), ExpandError> {
        if text.len() + piece.len() > RESULT_BYTES {
            return Err(ExpandError::TooLarge);
        }
        self.charge(piece.len())?;
        text.push_str(piece);
        Ok(())
    }

    fn charge(&mut self, work: usize) -> Result<(), ExpandError> {
        self.work_left = self.work_left.checked_sub(work).ok_or(ExpandError::TooComplex)?;
        Ok(())
    }
}
