import Apus
import Foundation

/// The kinds for which the Python tests generate clients, served with `RELEASE=library`.
struct Library: Registry {
    let video: Video = Video()
    let `class`: Catalog = Catalog()
}

/// A workflow that waits for an upload and a review. It has a remote step if its title is `Remote`.
struct Video: DurableActor {
    struct Input: Codable, Sendable { var title: String }
    struct Published: Codable, Sendable { var title: String, file: Blob, isApproved: Bool }
    struct Caption: Codable, Sendable { var text: String, audio: Data }
    struct State: DurableState { var stage: String = "new" }
    struct Queues: Declarations {
        let uploads = Queue<Blob>()
        let reviews = CompletableQueue<Bool, String>()
    }

    let progress: DurableStream<String> = DurableStream("progress")
    let caption: RemoteTask<Blob, Caption> = RemoteTask("caption")
    let cleanup: RemoteTask<NoInput, NoOutput> = RemoteTask("1.clean-up")
    let options: ActorOptions = ActorOptions(uploadBytesMax: 1 << 20)

    func run(_ workflow: inout Workflow<Self>) async throws -> Published {
        let file: Blob = try await workflow.next("upload", from: \.uploads).body
        try await workflow.turn("store") { turn in
            turn.state.stage = "uploaded"
            turn.append("uploaded", to: progress)
        }
        if try workflow.input?.title == "Remote" {
            let result: Caption = try await workflow.step(
                "caption", on: caption, input: file, progress: progress)
            return Published(title: result.text, file: file, isApproved: result.audio == Data([0xFF]))
        }
        let review = try await workflow.next("review", from: \.reviews)
        try await review.complete("thanks")
        return Published(title: try workflow.input?.title ?? "", file: file, isApproved: review.body)
    }
}

// swift-format-ignore: IdentifiersMustBeASCII
/// An actor whose names and types are difficult for generators.
struct Catalog: DurableActor {
    enum Source: Codable, Sendable { case link(url: String), pages(Int, Int), unknown }
    enum Rating: String, Codable, Sendable { case general, adult = "18+ \"only\"" }
    enum Stars: Int, Codable, Sendable { case one = 1, two }
    struct Chapter: Codable, Sendable { var title: String, sections: [Chapter] }
    struct Entry: Codable, Sendable {
        var from: String
        var `größe "XL"`: Double
        var addedAt: Date
        var id: UUID
        var source: Source
        var rating: Rating
        var stars: Stars?
        var tags: [String: Int]
        var contents: Chapter?
    }

    struct State: DurableState { var entries: [Entry] = [] }
    struct Events: Declarations { let added = Event<Entry>() }
    struct Actions: Declarations {
        let `import` = Action<Entry, Entry> { turn, entry in
            turn.state.entries.append(entry)
            turn.broadcast(\.added, entry)
            return entry
        }
        let clear = Action<NoInput, NoOutput> { turn, _ in turn.state.entries = [] }
        let keyParts = Query<[String]> { $0.key.parts }
        let `key parts` = Query<Int> { $0.key.parts.count }
        let `say "hi" / {x}` = Action<String?, String?> { _, text in text }
        let 搜索 = Query<String> { _ in "found" }
        let spell = StreamAction<String, String> { _, text, stream in
            for letter in text { try await stream.yield(String(letter)) }
        }
    }
}
