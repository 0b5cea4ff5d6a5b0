import ApusBase

/// The outbox in a restored state store.
struct RestoredOutbox {
    let connection: Connection

    /// Stores the latest era as that of epoch 1, so that eras keep growing although epochs restart (W250).
    func continueEras() throws(SQLiteError) {
        let era = try latestEra()
        // Later eras exist only from format version 7, so an older backup stays unchanged.
        guard era > .zero else { return }
        let insert = try connection.statement(
            """
            INSERT OR REPLACE INTO item(actor, space, id, body)
            VALUES(\(ActorID.partition.rawValue), \(ItemSpace.outbox.rawValue), ?, ?)
            """)
        try insert.bind(copying: MessageEra.itemID, at: 1)
        try insert.bind(copying: era.encoded(), at: 2)
        try insert.run()
    }

    private func latestEra() throws(SQLiteError) -> MessageEra {
        let items = try connection.statement(
            """
            SELECT id, body FROM item
            WHERE actor = \(ActorID.partition.rawValue) AND space = \(ItemSpace.outbox.rawValue)
            """)
        defer { items.reset() }
        var latest: MessageEra = .zero
        while try items.step() {
            // An undecodable item must not prevent the restore. The node reports it.
            let era = try? MessageEra.decode(outboxItem: items.blob(at: 0), body: items.blob(at: 1))
            latest = max(latest, era ?? .zero)
        }
        return latest
    }
}
