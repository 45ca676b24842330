use proptest::prelude::*;

use super::*;

const BOUNDS: OperationBounds = OperationBounds { line_bytes_max: 64, payload_bytes_max: 32 };

/// All operations in `input` as texts, and the error that ended them, if there was one.
fn all(input: &[u8]) -> (Vec<String>, Option<Malformed>) {
    arriving(&[input])
}

/// The same for input that arrives in these pieces.
fn arriving(pieces: &[&[u8]]) -> (Vec<String>, Option<Malformed>) {
    let (mut operations, mut held) = (Vec::new(), Vec::new());
    for piece in pieces {
        held.extend_from_slice(piece);
        loop {
            match next(&held, &BOUNDS) {
                Ok(Next::Operation(operation, length)) => {
                    operations.push(format!("{operation:?}"));
                    held.drain(..length);
                }
                Ok(Next::Missing(missing)) => {
                    assert!(missing > 0);
                    break;
                }
                Err(malformed) => return (operations, Some(malformed)),
            }
        }
    }
    (operations, None)
}

#[track_caller]
fn check(input: &str, expected: Operation<'_>) {
    assert_eq!(next(input.as_bytes(), &BOUNDS), Ok(Next::Operation(expected, input.len())), "{input:?}");
}

#[track_caller]
fn check_malformed(input: &[u8], expected: Malformed) {
    assert_eq!(next(input, &BOUNDS), Err(expected), "{:?}", String::from_utf8_lossy(input));
}

#[test]
fn every_operation_is_understood() {
    let published = |subject, reply, headers, payload| Operation::Publish(Message { subject, reply, headers, payload });
    check("CONNECT {\"a\": 1}\r\n", Operation::Connect { options: b"{\"a\": 1}" });
    check("PUB a.b 5\r\nhello\r\n", published("a.b", None, None, b"hello"));
    check("PUB a.b c 0\r\n\r\n", published("a.b", Some("c"), None, b""));
    check("HPUB a 2 3\r\nhhp\r\n", published("a", None, Some(b"hh"), b"p"));
    check("HPUB a b 0 1\r\np\r\n", published("a", Some("b"), Some(b""), b"p"));
    check("SUB a.* 1\r\n", Operation::Subscribe { subject: "a.*", queue: None, sid: "1" });
    check("SUB a.> workers 1\r\n", Operation::Subscribe { subject: "a.>", queue: Some("workers"), sid: "1" });
    check("UNSUB 1\r\n", Operation::Unsubscribe { sid: "1", after: None });
    check("UNSUB 1 5\r\n", Operation::Unsubscribe { sid: "1", after: Some(5) });
    check("UNSUB 1 0\r\n", Operation::Unsubscribe { sid: "1", after: None });
    check("UNSUB 1 -1\r\n", Operation::Unsubscribe { sid: "1", after: None });
    check("PING\r\n", Operation::Ping);
    check("PONG\r\n", Operation::Pong);
    check("+OK\r\n", Operation::Meaningless);
}

#[test]
fn case_blanks_and_a_missing_carriage_return_make_no_difference() {
    check("ping\n", Operation::Ping);
    check("pInG  \r\n", Operation::Ping);
    check("sub \t a \t 1 \n", Operation::Subscribe { subject: "a", queue: None, sid: "1" });
    let message = Message { subject: "a", reply: None, headers: None, payload: b"\r\n" };
    check("Pub\ta  2 \r\n\r\n\r\n", Operation::Publish(message));
}

#[test]
fn input_that_is_no_operation_is_refused() {
    for line in ["", "PINGS", "GET / HTTP/1.1", "PUB", "UNSUB"] {
        check_malformed(format!("{line}\r\n").as_bytes(), Malformed::Unknown);
    }
    for line in
        ["PUB ", "PUB a", "PUB a b c 1", "PUB a -1", "PUB a 1x", "SUB a", "SUB a b c d e", "UNSUB ", "HPUB a 99 40"]
    {
        check_malformed(format!("{line}\r\n").as_bytes(), Malformed::Arguments);
    }
    check_malformed(b"HPUB a 3 2\r\nab\r\n", Malformed::Arguments);
    check_malformed(b"PUB a 1\r\nabc\r\n", Malformed::Unknown);
    check_malformed(b"SUB \xff\r\n", Malformed::Arguments);
    // The first bytes of a TLS handshake, which has no lines.
    check_malformed(&[0x16, 0x03, 0x01], Malformed::Unknown);
}

#[test]
fn a_word_in_another_encoding_is_told_apart_and_its_message_is_skipped() {
    let check = |input: &'static [u8], expected| {
        assert_eq!(next(input, &BOUNDS), Ok(Next::Operation(expected, input.len())), "{input:?}");
    };
    check(b"PUB caf\xe9 2\r\nhi\r\n", Operation::Unreadable { word: b"caf\xe9", publishes: true });
    check(b"HPUB a \xe9 0 2\r\nhi\r\n", Operation::Unreadable { word: b"\xe9", publishes: true });
    check(b"SUB caf\xe9 1\r\n", Operation::Unreadable { word: b"caf\xe9", publishes: false });
    check(b"UNSUB \xe9\r\n", Operation::Unsubscribe { sid: "", after: None });
    assert_eq!(next(b"PUB caf\xe9 2\r\nhi", &BOUNDS), Ok(Next::Missing(2)));
}

#[test]
fn an_operation_that_is_too_large_is_refused_before_it_has_arrived() {
    check_malformed(b"PUB a 33\r\n", Malformed::PayloadTooLarge);
    check_malformed(b"PUB a 99999999999999999999999\r\n", Malformed::PayloadTooLarge);
    check_malformed(
        format!("SUB {}", "a".repeat(BOUNDS.line_bytes_max + NAME_BYTES_MAX)).as_bytes(),
        Malformed::LineTooLong,
    );
}

#[test]
fn only_a_connect_has_room_for_a_token() {
    let options = "t".repeat(TOKEN_ROOM_BYTES);
    let line = format!("CONNECT {options}\r\n");
    let connect = Operation::Connect { options: options.as_bytes() };
    assert_eq!(next(line.as_bytes(), &BOUNDS), Ok(Next::Operation(connect, line.len())));
    for line in [format!("CONNECT {options}{options}"), format!("SUB {options}")] {
        assert_eq!(next(line.as_bytes(), &BOUNDS), Err(Malformed::LineTooLong));
    }
}

#[test]
fn the_parser_tells_how_much_of_a_message_is_missing() {
    assert_eq!(next(b"PUB a 5\r\nhe", &BOUNDS), Ok(Next::Missing(5)));
    assert_eq!(next(b"PU", &BOUNDS), Ok(Next::Missing(1)));
    assert_eq!(next(b"", &BOUNDS), Ok(Next::Missing(1)));
}

/// Lines that are valid operations, almost valid ones, and others.
fn fragment() -> impl Strategy<Value = Vec<u8>> {
    let known = prop::sample::select(vec![
        "PING\r\n",
        "PONG\r\n",
        "PUB a 2\r\nhi\r\n",
        "HPUB a b 1 2\r\nhi\r\n",
        "SUB a.* q 7\r\n",
        "UNSUB 7 3\r\n",
        "CONNECT {}\r\n",
        "PUB a 3\r\nhi\r\n",
        "PUB a 40\r\n",
        "SUB",
        " ",
        "\n",
        "\r",
        "PUB ",
        "-ERR 'x'\r\n",
    ]);
    prop_oneof![
        1 => Just(b"PUB \xe9 2\r\nhi\r\n".to_vec()),
        8 => known.prop_map(|text| text.as_bytes().to_vec()),
        1 => prop::collection::vec(any::<u8>(), 0..100),
    ]
}

proptest! {
    #[test]
    fn any_split_of_the_input_gives_the_same_operations(
        fragments in prop::collection::vec(fragment(), 0..12),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..8),
    ) {
        let input = fragments.concat();
        let mut places: Vec<usize> = cuts.iter().map(|cut| cut.index(input.len() + 1)).collect();
        places.extend([0, input.len()]);
        places.sort_unstable();
        let pieces: Vec<&[u8]> = places.windows(2).map(|ends| &input[ends[0]..ends[1]]).collect();
        prop_assert_eq!(arriving(&pieces), all(&input));
    }

    #[test]
    fn byte_by_byte_is_no_different(fragments in prop::collection::vec(fragment(), 0..4)) {
        let input = fragments.concat();
        let pieces: Vec<&[u8]> = input.chunks(1).collect();
        prop_assert_eq!(arriving(&pieces), all(&input));
    }
}
