//! Any bytes as the records of `__queues`, as a ticket, and as a report.

#![no_main]

use libfuzzer_sys::fuzz_target;
use liftbridge_queues::{Head, Page, Report, Ticket};

fuzz_target!(|data: &[u8]| {
    if let Ok(head) = Head::decode(data) {
        assert_eq!(Head::decode(&head.encode()), Ok(head));
    }
    if let Ok(page) = Page::decode(data) {
        assert!(page.offsets().all(|offset| Page::number_of(offset) == page.number));
        assert_eq!(Page::decode(&page.encode()), Ok(page));
    }
    if let Ok(ticket) = String::from_utf8_lossy(data).parse::<Ticket>() {
        assert_eq!(ticket.to_string().parse::<Ticket>().ok(), Some(ticket));
    }
    drop(Report::parse(data));
});
