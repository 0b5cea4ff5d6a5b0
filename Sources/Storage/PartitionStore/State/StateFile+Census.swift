import ByteCoding
import SQLiteDriver

/// A bounded part of a survey, so that readers and the applier get the tables in between.
struct SurveyPage: Sendable {
    struct Cursor: Sendable {
        var actor = Int64.min
        /// The last message that was shown of that actor; nil: its run comes first.
        var message: [UInt8]?
    }

    var values: [(kind: String, value: SurveyedValue)] = []
    /// nil at the end.
    var next: Cursor?
    fileprivate var bytes = 0
    fileprivate var isFull: Bool { values.count >= 256 || bytes >= 1 << 20 }
}

extension StateFile {
    /// Reads runs and waiting messages, and no histories.
    func survey(from cursor: SurveyPage.Cursor) throws(StoreError) -> SurveyPage {
        try attempt { () throws(SQLiteError) in
            let actors = try connection.statement(
                "SELECT id, kind, run FROM actor WHERE id >= ?1 ORDER BY id")
            let messages = try connection.statement(
                "SELECT id, body FROM item WHERE actor = ?1 AND space = ?2 AND id > ?3 ORDER BY id")
            defer { for statement in [actors, messages] { statement.reset() } }
            try actors.bind(cursor.actor, at: 1)
            var page = SurveyPage()
            while try actors.step() {
                let (id, kind) = (actors.integer(at: 0), actors.text(at: 1))
                guard !page.isFull else { return SurveyPage(values: page.values, next: .init(actor: id)) }
                let shown = id == cursor.actor ? cursor.message : nil
                if shown == nil {
                    let run = actors.optionalBlob(at: 2)
                    page.values.append((kind, .run(run)))
                    page.bytes += run?.count ?? 0
                }
                messages.reset()
                try messages.bind(id, at: 1)
                try messages.bind(Int64(ItemSpace.message.rawValue), at: 2)
                try messages.bind(copying: shown ?? [], at: 3)
                while try messages.step() {
                    let body = messages.blob(at: 1)
                    page.values.append((kind, .message(body)))
                    page.bytes += body.count
                    guard page.isFull else { continue }
                    page.next = .init(actor: id, message: messages.blob(at: 0))
                    return page
                }
            }
            return page
        }
    }
}

/// What a survey of the tables shows, encoded as it is stored.
public enum SurveyedValue: Sendable {
    case run([UInt8]?)
    case message([UInt8])
}
