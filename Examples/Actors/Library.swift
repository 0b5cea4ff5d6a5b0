import Apus
import Foundation

/// Stores documents, and finds their passages by meaning. Python workers compute the embeddings.
struct Library: DurableActor {
    /// Every `count`th passage of a file, starting at `index`, so that workers can share a large document.
    struct Share: Codable, Sendable {
        var file: Blob
        var index: Int
        var count: Int
    }
    struct Passage: Codable, Sendable {
        var text: String
        var vector: Data
    }
    struct Match: Codable, Sendable {
        var document: String
        var text: String
        var score: Float
    }
    struct Queues: Declarations {
        /// Replies with the document's number of passages.
        let documents = CompletableQueue<Blob, Int>()
        let questions = CompletableQueue<String, [Match]>()
    }
    private struct Row: Codable { var document: String, text: String, vector: Data }

    static let embedPassages = RemoteTask<Share, [Passage]>("embed-passages")
    static let embedQuestion = RemoteTask<String, Data>("embed-question")

    let options = ActorOptions(uploadBytesMax: 1 << 20)
    let migrations: [SQL] = [
        "CREATE TABLE passages (document TEXT NOT NULL, text TEXT NOT NULL, vector BLOB NOT NULL)"
    ]

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.join(
            "serve",
            Branch("index") { branch in try await branch.loop("documents") { try await index(&$0) } },
            Branch("search") { branch in try await branch.loop("questions") { try await search(&$0) } })
    }

    private func index(_ loop: inout Workflow<Self>) async throws {
        let upload = try await loop.next("wait", from: \.documents)
        guard let file = try? loop.blobs.own(upload.body) else {
            // Never index the file of another library.
            try await upload.complete(0)
            return
        }
        let name = upload.body.name ?? upload.body.id
        let count = file.size / 8_192 + 1
        try await loop.turn("replace") { try $0.db.execute("DELETE FROM passages WHERE document = \(name)") }
        let totals = try await loop.forEach("shares", over: Array(0..<count)) { branch, index in
            let share = Share(file: file, index: index, count: count)
            return try await branch.step("embed", on: Self.embedPassages, input: share) { turn, passages in
                for passage in passages {
                    try turn.db.execute(
                        "INSERT INTO passages VALUES (\(name), \(passage.text), \(passage.vector))")
                }
            }.count
        }
        try await loop.turn("discard-file") { $0.blobs.delete(file) }
        try await upload.complete(totals.reduce(0, +))
    }

    private func search(_ loop: inout Workflow<Self>) async throws {
        let question = try await loop.next("wait", from: \.questions)
        let wanted = try await loop.step("embed", on: Self.embedQuestion, input: question.body).floats
        let matches = try await loop.turn("rank") { turn in
            let scored = try turn.db.query(Row.self, "SELECT * FROM passages").map { row in
                // Both vectors have length 1, so their dot product is their cosine similarity.
                let score = zip(wanted, row.vector.floats).reduce(0) { $0 + $1.0 * $1.1 }
                return Match(document: row.document, text: row.text, score: score)
            }
            return Array(scored.sorted { $0.score > $1.score }.prefix(3))
        }
        try await question.complete(matches)
    }
}

extension Data {
    fileprivate var floats: [Float] { [UInt8](self).withUnsafeBytes { Array($0.bindMemory(to: Float.self)) } }
}
