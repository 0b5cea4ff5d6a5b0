import ByteCoding
import SQLiteDriver

extension StateFile {
    /// Shows the run of each actor and each waiting message, one at a time.
    func survey(_ visit: (_ kind: String, SurveyedValue) -> Void) throws(StoreError) {
        try attempt { () throws(SQLiteError) in
            let runs = try connection.statement("SELECT kind, run FROM actor")
            while try runs.step() { visit(runs.text(at: 0), .run(runs.optionalBlob(at: 1))) }
            // CROSS JOIN fixes the order of the loops: one search for each actor, and no scan of histories.
            let messages = try connection.statement(
                "SELECT kind, body FROM actor CROSS JOIN item ON item.actor = actor.id AND space = ?1")
            try messages.bind(Int64(ItemSpace.message.rawValue), at: 1)
            while try messages.step() { visit(messages.text(at: 0), .message(messages.blob(at: 1))) }
        }
    }
}

/// What a survey of the tables shows, encoded as it is stored.
public enum SurveyedValue: Sendable {
    case run([UInt8]?)
    case message([UInt8])
}
