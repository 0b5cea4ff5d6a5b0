import Apus
import Foundation

/// The program that the clients' tests of values use, served with `RELEASE=values`.
struct ValueKinds: Registry {
    let echo: ValueEcho = ValueEcho()
    let relay: ValueRelay = ValueRelay()
}

/// A value with a property for each row of the manual's table of types.
struct Sample: Codable, Sendable {
    enum Color: String, Codable, Sendable { case red, green }
    enum Outcome: Codable, Sendable {
        case open
        case paid(amount: Decimal, at: Date)
    }

    var flag: Bool?
    var text: String?
    var integer: Int?
    var unsigned: UInt64?
    var double: Double?
    var single: Float?
    var amount: Decimal?
    var date: Date?
    var createdAt: Timestamp?
    var data: Data?
    var id: UUID?
    var color: Color?
    var outcome: Outcome?
    var tags: Set<Int>?
    var matrix: [[Double?]]?
    var byName: [String: Data]?
    var byNumber: [Int: Decimal]?
    var byID: [UUID: String]?
    var children: [Sample]?
}

struct ValueEcho: DurableActor {
    struct State: DurableState {
        var sample: Sample = Sample(date: .distantPast, createdAt: .distantFuture)
    }

    struct Actions: Declarations {
        let echo = QueryWithInput<Sample, Sample> { _, sample in sample }
        let store = Action<Sample, NoOutput> { turn, sample in turn.state.sample = sample }
        /// Returns what Swift received as text, so that a client's decoder cannot hide a fault.
        let show = QueryWithInput<Sample, String> { _, sample in
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            encoder.dataEncodingStrategy = .deferredToData
            return String(decoding: try encoder.encode(sample), as: UTF8.self)
        }
    }
}

/// Passes its input through a worker.
struct ValueRelay: DurableActor {
    typealias Input = Sample

    let convert: RemoteTask<Sample, Sample> = RemoteTask("convert")
    let drafts: DurableStream<Sample> = DurableStream("drafts")

    func run(_ workflow: inout Workflow<Self>) async throws -> Sample {
        let input = try workflow.input ?? Sample()
        return try await workflow.step(
            "convert", on: convert, input: input, progress: drafts, retry: .upTo(2))
    }
}
