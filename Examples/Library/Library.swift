import Apus
import Foundation

/// Stores documents, and finds their passages by meaning. Python workers compute the embeddings.
public struct Library: DurableActor {
    /// Every `count`th passage of a file, starting at `index`, so that workers can share a large document.
    public struct Share: Codable, Sendable {
        public var file: Blob
        public var index: Int
        public var count: Int
    }
    public struct Passage: Codable, Sendable {
        public var text: String
        public var vector: Data
        public init(text: String, vector: Data) {
            self.text = text
            self.vector = vector
        }
    }
    public struct Match: Codable, Sendable {
        public var document: String
        public var text: String
        public var score: Float
    }
    public struct Queues: Declarations {
        /// Replies with the document's number of passages.
        public let documents = CompletableQueue<Blob, Int>()
        public let questions = CompletableQueue<String, [Match]>()
        public init() {}
    }
    private struct Row: Codable { var document: String, text: String, vector: Data }

    public static let embedPassages = RemoteTask<Share, [Passage]>("embed-passages")
    public static let embedQuestion = RemoteTask<String, Data>("embed-question")

    public let options = ActorOptions(uploadBytesMax: 1 << 20)
    public let migrations: [SQL] = [
        "CREATE TABLE passages (document TEXT NOT NULL, text TEXT NOT NULL, vector BLOB NOT NULL)"
    ]

    public init() {}

    public func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.join(
            "serve",
            Branch("index") { branch in try await branch.loop("documents") { try await index(&$0) } },
            Branch("search") { branch in try await branch.loop("questions") { try await search(&$0) } })
    }

    private func index(_ loop: inout Workflow<Self>) async throws {
        let upload = try await loop.next("wait", from: \.documents)
        let file = upload.body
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
