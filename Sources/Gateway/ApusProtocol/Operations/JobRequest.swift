import ApusBase

/// A request of a worker. `work` goes to the task's address, and the others go to the actor of the step.
package enum JobRequest: Hashable, Sendable {
    /// Opens the stream of `WorkEvent` values for a worker that runs up to `slots` jobs at once.
    case work(worker: String, slots: Int)
    /// Accepts an offer, which begins an attempt. With `declinesSuspect`, a step that has lost several
    /// workers is rejected with `lease.suspect` instead, so that the worker can isolate it first.
    case start(Lease, declinesSuspect: Bool = false)
    case beat(Lease, Beat)
    /// Ends an attempt. With `startsNext`, the response may assign the run's next job to the same slot.
    case finish(Lease, Outcome, startsNext: Bool = false)
    case blob(Lease, BlobRequest)

    /// The changes that accompany the renewal of a lease.
    package struct Beat: Hashable, Sendable {
        /// Values for the step's progress stream.
        package var values: [Payload] = []
        /// The number of values that the worker has sent before `values`.
        package var offset: UInt64 = 0
        package var checkpoint: Payload?
        /// Whether to restart the step's timeout even without values or a checkpoint.
        package var isProgress: Bool = false
        /// A new period for the lease.
        package var leaseMillis: UInt64?

        package init() {}

        /// Whether the beat changes stored data.
        package var hasChanges: Bool { !values.isEmpty || checkpoint != nil || leaseMillis != nil }
    }

    package enum Outcome: Hashable, Sendable {
        case output(Payload)
        case error(
            type: String, message: String, isRetryable: Bool, retryAfterMillis: UInt64?,
            traceback: String? = nil)
        /// The worker is stopping, and returns the job unfinished.
        case released
    }

    package static let slotsMax: Int = 10_000
    package static let valuesMax: Int = 1_000
    package static let checkpointBytesMax: Int = 16 << 10
    package static let tracebackBytesMax: Int = 4 << 10
    package static let inputBytesMax: Int = 512 << 10
    package static let delayMillisMax: UInt64 = 30 * 86_400_000

    private static let exampleLease: String = #""lease":"transcode:7-0123456789abcdef:w-1""#

    package static let definitions: [OperationDefinition] = [
        .init(
            "work", "POST /work", "Receive the jobs of a task, at `/v2/actors/apus-task/{task}`",
            example: #"{"worker":"w-1","slots":2}"#, scope: .work, repetition: .idempotent, reply: .streamed,
            label: "work"
        ) {
            guard let worker = try $0.string("worker"), Lease.isValid(name: worker) else {
                throw ActorError.validation("worker must be \(Lease.nameRule)", field: "worker")
            }
            return .job(
                .work(worker: worker, slots: Int(try $0.integer("slots", in: 0...UInt64(slotsMax)) ?? 1)))
        },
        define("start", "Accept a job and receive its input", #","declineSuspect":true"#) {
            .start($0, declinesSuspect: try $1.flag("declineSuspect") ?? false)
        },
        define(
            "beat", "Renew the lease of a job and report progress",
            #","values":[50],"offset":0,"checkpoint":50,"progress":true,"leaseMs":30000"#
        ) { .beat($0, try Beat($1)) },
        define("finish", "End a job with an `output`, an `error` or `released`", #","output":1"#) {
            .finish($0, try Outcome($1), startsNext: try $1.flag("next") ?? false)
        },
        define(
            "blob", "Read or write a blob of a job",
            #","op":"read","id":"0123456789abcdef0123456789abcdef","offset":0"#
        ) { lease, input in
            guard let name = try input.string("op"), ["get", "read", "write", "abort"].contains(name),
                case .blob(let request)? = try OperationDefinition.named(action: "apus:blob-" + name)?.parse(
                    input)
            else { throw ActorError.validation("op must be get, read, write or abort", field: "op") }
            return .blob(lease, request)
        },
    ]

    private static func define(
        _ name: String, _ summary: String, _ members: String,
        parse: @escaping @Sendable (Lease, OperationArguments) throws -> JobRequest
    ) -> OperationDefinition {
        .init(
            "job-" + name, "POST /job/" + name, summary, example: "{\(exampleLease)\(members)}", scope: .work,
            activation: .wakes, repetition: .idempotent, label: "job"
        ) {
            guard let lease = try $0.string("lease").flatMap({ Lease($0) }) else {
                throw ActorError.invalidLease
            }
            return .job(try parse(lease, $0))
        }
    }

    package var definition: OperationDefinition {
        switch self {
        case .work: Self.definitions[0]
        case .start: Self.definitions[1]
        case .beat: Self.definitions[2]
        case .finish: Self.definitions[3]
        case .blob: Self.definitions[4]
        }
    }

    package var lease: Lease? {
        switch self {
        case .work: nil
        case .start(let lease, _), .beat(let lease, _), .finish(let lease, _, _), .blob(let lease, _): lease
        }
    }

    /// The JSON input of the operation.
    package var document: Payload {
        let members: JSONMembers =
            switch self {
            case .work(let worker, let slots): ["worker": worker, "slots": slots]
            case .start(_, let declinesSuspect): ["declineSuspect": declinesSuspect.nilIfFalse]
            case .beat(_, let beat):
                [
                    "values": beat.values.nonEmpty?.map(\.verbatim), "offset": beat.offset,
                    "checkpoint": beat.checkpoint?.verbatim, "progress": beat.isProgress.nilIfFalse,
                    "leaseMs": beat.leaseMillis,
                ]
            case .finish(_, .output(let output), let startsNext):
                ["output": output.verbatim, "next": startsNext.nilIfFalse]
            case .finish(_, .error(let type, let message, let isRetryable, let delay, let traceback), _):
                [
                    "error": [
                        "type": type, "message": message, "retryable": isRetryable, "retryAfterMs": delay,
                        "traceback": traceback,
                    ]
                        as JSONMembers
                ]
            case .finish(_, .released, _): ["released": true]
            case .blob(_, let request):
                ["op": String(request.definition.name.dropFirst("blob-".count))] + request.members
            }
        return .object(["lease": lease?.description] + members)
    }
}

extension JobRequest.Beat {
    fileprivate init(_ input: OperationArguments) throws(ActorError) {
        self.init()
        try input.rejectTypos(
            of: ["lease", "values", "offset", "checkpoint", "progress", "leaseMs"], corrections: [:])
        let expected: String = "an array of at most \(JobRequest.valuesMax) values"
        values =
            try input.value("values", expected) {
                $0.elements.flatMap { $0.count > JobRequest.valuesMax ? nil : $0 }
            } ?? []
        guard let offset = try input.integer("offset") ?? (values.isEmpty ? 0 : nil) else {
            throw .validation("offset must be the number of values that were sent before", field: "offset")
        }
        self.offset = offset
        checkpoint = try input.value("checkpoint", "JSON of at most \(JobRequest.checkpointBytesMax) bytes") {
            $0.bytes.count > JobRequest.checkpointBytesMax ? nil : $0
        }
        isProgress = try input.flag("progress") ?? false
        leaseMillis = try input.integer("leaseMs", in: 1_000...JobRequest.delayMillisMax)
    }
}

extension JobRequest.Outcome {
    /// Keeps the end of a long traceback, where Python lists the failing call.
    private static func truncated(traceback: String) -> String {
        let tail = traceback.utf8.suffix(JobRequest.tracebackBytesMax).drop(while: UTF8.isContinuation)
        return String(decoding: tail, as: UTF8.self)
    }

    fileprivate init(_ input: OperationArguments) throws(ActorError) {
        let error: Payload? = try input.value("error", "an object") { $0.members == nil ? nil : $0 }
        let output = try input.members()["output"]
        let isReleased = try input.flag("released") == true
        // Generated clients send `null` for every absent member, so a null output yields to the others.
        switch (output, error, isReleased) {
        case (let output?, nil, false): self = .output(output)
        case (nil, nil, true), (Payload.null?, nil, true): self = .released
        case (nil, let error?, false), (Payload.null?, let error?, false):
            let members: OperationArguments = OperationArguments(error)
            // The failure types that have a meaning to the engine contain spaces.
            let type: String = (try members.string("type") ?? "Error").replacing(" ", with: "_")
            self = .error(
                type: type.prefix(bytes: 200),
                message: (try members.string("message") ?? "").prefix(bytes: 4_096),
                isRetryable: try members.flag("retryable") ?? true,
                retryAfterMillis: try members.integer("retryAfterMs", in: 0...JobRequest.delayMillisMax),
                traceback: try members.members()["traceback"]?.string.map(Self.truncated))
        default: throw .validation("send exactly one of output, error and released", field: "body")
        }
    }
}
