//! Quotes and variables of a Dockerfile's words. The text is also the value of `$A`.

#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_expand::{Expander, RESULT_BYTES};

fuzz_target!(|text: &str| {
    let variables = vec![("A".to_owned(), text.to_owned()), ("E".to_owned(), String::new())];
    for escape in ['\\', '`'] {
        let expander = Expander::new(escape, &variables);
        for result in [expander.word(text), expander.heredoc(text), expander.words(text).map(|words| words.concat())] {
            assert!(result.unwrap_or_default().len() <= RESULT_BYTES);
        }
        // A value is never expanded again.
        assert!(text.len() > RESULT_BYTES || expander.word("$A").as_deref() == Ok(text));
        assert_eq!(Expander::new(escape, &Vec::<(String, String)>::new()).display(text), text);
    }
});
