import ApusBase
import ApusWorkflowCore
import Testing

/// Tests the exact encoding of histories and run records. It must not change, because later releases read it
/// from disk.
@Suite("The stored form of histories and runs")
struct GoldenTests {
    static let path = HistoryPath([.name("l"), .iteration(300), .name("s")])
    /// The encoded entry header: version, sequence number, path and time.
    static let headerBytes: [UInt8] = [1, 2, 3, 0, 1, 0x6C, 1, 0xAC, 0x02, 0, 1, 0x73, 5]

    static let operations: [(operation: HistoryOperation, bytes: [UInt8])] = [
        (.step(.started, attempts: 1, log: AttemptLog(), startedAt: 9), [1, 1, 9, 0, 3]),
        (
            .step(
                .completed(value: [0x37]), attempts: 2, log: AttemptLog(failures: [failedAttempt]),
                startedAt: 9),
            [1, 2, 9] + attemptBytes + [0, 1, 0x37]
        ),
        (.step(.retrying(at: 128), attempts: 1, log: AttemptLog(), startedAt: 9), [1, 1, 9, 0, 1, 0x80, 1]),
        (
            .step(.failed(failure, timedOut: true), attempts: 1, log: AttemptLog(), startedAt: 0),
            [1, 1, 0, 0, 2, 1, 0x45, 2, 0x6E, 0x6F, 1]
        ),
        (.turn(.completed(value: [])), [2, 0, 0]),
        (.turn(.failed(failure)), [2, 1, 1, 0x45, 2, 0x6E, 0x6F]),
        (.sleep(until: 300, done: false), [3, 0xAC, 2, 0]),
        (.sleep(until: 1, done: true), [3, 1, 1]),
        (.next(deadline: nil, taken: nil), [4, 0, 0]),
        (.next(deadline: 7, taken: []), [4, 1, 7, 1, 0]),
        (
            .next(
                deadline: nil,
                taken: [
                    TakenMessage(number: 8, queue: "q", body: [1], requester: nil),
                    TakenMessage(number: 9, queue: "q", body: [], requester: [2, 0x6B]),
                ]), [4, 0, 1, 2, 8, 1, 0x71, 1, 1, 0, 9, 1, 0x71, 0, 1, 2, 2, 0x6B]
        ),
        (.loop(iteration: 4, state: [0x5B, 0x5D], result: nil), [5, 4, 2, 0x5B, 0x5D, 0]),
        (.loop(iteration: 4, state: [], result: [0x31]), [5, 4, 0, 1, 1, 0x31]),
        (.completion(message: 300), [6, 0xAC, 2]),
        (.call(sentMessage, deadline: nil, .waiting), [7] + sentMessageBytes + [0, 0]),
        (
            .call(sentMessage, deadline: 300, .answered([0x31])),
            [7] + sentMessageBytes + [1, 0xAC, 2, 1, 1, 0x31]
        ),
        (.call(sentMessage, deadline: 1, .timedOut), [7] + sentMessageBytes + [1, 1, 2]),
        (.send(sentMessage), [8] + sentMessageBytes),
        (.join([]), [9, 0]),
        (
            .join([
                BranchRecord(name: "a", outcome: .completed(value: [0x31])),
                BranchRecord(name: "b", outcome: .failed(failure)),
            ]), [9, 2, 1, 0x61, 0, 1, 0x31, 1, 0x62, 1, 1, 0x45, 2, 0x6E, 0x6F]
        ),
        (.race([BranchRecord(name: "a", outcome: .cancelled)]), [10, 1, 1, 0x61, 2]),
        (.rollback(.retrying(at: 0), attempts: 0, log: AttemptLog(), startedAt: 0), [11, 0, 0, 0, 1, 0, 0]),
        (
            .rollback(
                .completed(value: [0x37]), attempts: 2, log: AttemptLog(failures: [failedAttempt]),
                startedAt: 9),
            [11, 2, 9] + attemptBytes + [0, 1, 0x37]
        ), (.checkpoint, [12]), (.attempt(nil), [13, 0]),
        (.attempt(failure), [13, 1, 1, 0x45, 2, 0x6E, 0x6F]),
        (.iteration(startedAt: 300, state: [0x5B, 0x5D]), [14, 0xAC, 2, 2, 0x5B, 0x5D]),
        (.version(300), [15, 0xAC, 2]), (.processed, [18]),
        (.pruned(pruned), [19, 1, 1, 0x61, 1, 1, 0x6B, 0, 0]),
        (.wait(deadline: nil, .waiting), [17, 0, 0]), (.wait(deadline: nil, .met), [17, 0, 1]),
        (.wait(deadline: 300, .timedOut), [17, 1, 0xAC, 2, 2]),
        (
            .items(FanOutItems([Array("[]".utf8)], areIDs: true)),
            [16, 1, 1, 0, 1] + repeatElement(0, count: 17)
        ),
    ]
    static let pruned: PrunedRollbacks = {
        var pruned = PrunedRollbacks()
        pruned.append(PrunedRollbacks.Operation(path: "a", idempotencyKey: "k", to: nil))
        return pruned
    }()
    static let sentMessage = SentMessage(target: "k/a", partition: 258, number: 300)
    static let sentMessageBytes: [UInt8] = [3, 0x6B, 0x2F, 0x61, 2, 1, 0, 0, 0xAC, 2]
    /// Returns the entry header, with the version that introduced this kind of operation.
    static func entryHeader(_ kind: OperationKind) -> [UInt8] {
        let version: UInt8 =
            switch kind {
            case .step, .turn, .sleep, .next, .loop, .completion: 1
            case .call, .send: 3
            case .join, .race, .rollback, .checkpoint, .attempt, .iteration: 5
            case .version: 7
            case .items: 12
            case .wait: 14
            case .processed: 16
            case .pruned: 19
            }
        let digest = [UInt8](repeating: 0, count: version > 8 ? 8 : 0)
        return [version] + headerBytes.dropFirst() + digest
    }
    static let failure = FailureRecord(type: "E", message: "no")
    static let failedAttempt = AttemptRecord(startedAt: 3, endedAt: 4, failure: failure)
    static let attemptBytes: [UInt8] = [1, 3, 4, 1, 0x45, 2, 0x6E, 0x6F]

    @Test("Every operation has golden bytes")
    func everyOperationHasGoldenBytes() throws {
        #expect(Set(Self.operations.map(\.operation.kind)) == Set(OperationKind.allCases))
        for (operation, bytes) in Self.operations {
            let entry = HistoryEntry(sequence: 2, path: Self.path, recordedAt: 5, operation: operation)
            let whole = Self.entryHeader(operation.kind) + bytes
            #expect(entry.encoded() == whole, "\(operation)")
            #expect(try HistoryEntry.decode(whole) == entry)
        }
    }

    @Test("W11: interrupted attempts are encoded as version 4") func interruptionsUseVersion4()
        throws
    {
        let entry = HistoryEntry(
            sequence: 2, path: Self.path, recordedAt: 5,
            operation: .step(
                .retrying(at: 128, interruptions: 300), attempts: 301, log: AttemptLog(), startedAt: 9))
        let whole = [4] + Self.headerBytes.dropFirst() + [1, 0xAD, 2, 9, 0, 1, 0x80, 1, 0xAC, 2]
        #expect(entry.encoded() == whole)
        #expect(try HistoryEntry.decode(whole) == entry)
    }

    @Test("W18: the result of a step whose commit turn threw is encoded as version 6")
    func uncommittedResultUsesVersion6()
        throws
    {
        let entry = HistoryEntry(
            sequence: 2, path: Self.path, recordedAt: 5,
            operation: .step(
                .uncommitted(value: [0x37], Self.failure), attempts: 1, log: AttemptLog(), startedAt: 9))
        let bytes = [6] + Self.headerBytes.dropFirst() + [1, 1, 9, 0, 4, 1, 0x37, 1, 0x45, 2, 0x6E, 0x6F]
        #expect(entry.encoded() == bytes)
        #expect(try HistoryEntry.decode(bytes) == entry)
        #expect(throws: WireError.self) { try HistoryEntry.decode([5] + bytes.dropFirst()) }
        for count in bytes.indices {
            #expect(throws: WireError.self) { try HistoryEntry.decode(Array(bytes[..<count])) }
        }
    }

    @Test("Log lines are encoded as version 17")
    func logLinesUseVersion17() throws {
        var tail = LogTail()
        tail.append(LogTail.Line(time: 4, attempt: 2, level: "i", text: "t"))
        let entry = HistoryEntry(
            sequence: 2, path: Self.path, recordedAt: 5,
            operation: .step(.started, attempts: 1, log: AttemptLog(failures: [], tail: tail), startedAt: 9))
        let header: [UInt8] = [17] + Self.headerBytes.dropFirst() + [UInt8](repeating: 0, count: 8)
        let bytes: [UInt8] = header + [1, 1, 9, 0, 0, 0, 1, 0, 1, 4, 2, 1, 0x69, 1, 0x74, 3]
        #expect(entry.encoded() == bytes)
        #expect(try HistoryEntry.decode(bytes) == entry)
    }

    @Test("Inputs and the error value of a commit turn are encoded as version 15")
    func inputsUseVersion15() throws {
        let origin = JobOrigin(task: "t", inputHash: 0, input: [0x38], isSingleAttempt: true, worker: nil)
        let failure = FailureRecord(type: "E", message: "", value: ErrorValue(type: "M", json: [0x39]))
        let emptyHash = [UInt8](repeating: 0, count: 8)
        let cases: [(StepState, AttemptLog, [UInt8])] = [
            (.started, AttemptLog(failures: [], input: [0x37]), [0, 1, 1, 0x37, 3]),
            (
                .started, AttemptLog(failures: [], origin: origin),
                [1, 1, 0x74] + emptyHash + [1, 0, 1, 1, 0x38, 0, 3]
            ),
            (
                .uncommitted(value: [0x37], failure), AttemptLog(),
                [0, 0, 6, 1, 0x37, 1, 0x45, 0, 1, 0x4D, 1, 0x39]
            ),
        ]
        for (state, log, tail) in cases {
            let entry = HistoryEntry(
                sequence: 2, path: Self.path, recordedAt: 5,
                operation: .step(state, attempts: 1, log: log, startedAt: 9))
            let header: [UInt8] = [15] + Self.headerBytes.dropFirst() + emptyHash
            let bytes: [UInt8] = header + [1, 1, 9, 0] + tail
            #expect(entry.encoded() == bytes)
            #expect(try HistoryEntry.decode(bytes) == entry)
            for count in bytes.indices {
                #expect(throws: WireError.self) { try HistoryEntry.decode(Array(bytes[..<count])) }
            }
        }
    }

    @Test("W16: an error with a value is encoded as version 8")
    func errorValueUsesVersion8() throws {
        let value = ErrorValue(type: "M.E", json: [0x37])
        let failure = FailureRecord(type: "E", message: "no", value: value)
        let cases: [(HistoryOperation, [UInt8])] = [
            (
                .step(.failed(failure, timedOut: true), attempts: 1, log: AttemptLog(), startedAt: 9),
                [1, 1, 9, 0, 5, 1, 0x45, 2, 0x6E, 0x6F, 3, 0x4D, 0x2E, 0x45, 1, 0x37, 1]
            ),
            (.turn(.failed(failure)), [2, 2, 1, 0x45, 2, 0x6E, 0x6F, 3, 0x4D, 0x2E, 0x45, 1, 0x37]),
        ]
        for (operation, tail) in cases {
            let entry = HistoryEntry(sequence: 2, path: Self.path, recordedAt: 5, operation: operation)
            let bytes = [8] + Self.headerBytes.dropFirst() + tail
            #expect(entry.encoded() == bytes)
            #expect(try HistoryEntry.decode(bytes) == entry)
            #expect(throws: WireError.self) { try HistoryEntry.decode([7] + bytes.dropFirst()) }
        }
    }

    @Test("W34: a prioritized or redelivered message is encoded as version 2")
    func prioritizedMessageUsesVersion2()
        throws
    {
        let again = TakenMessage(
            number: 8, queue: "q", body: [1], requester: nil, priority: 9, delivery: 300)
        let entry = HistoryEntry(
            sequence: 2, path: Self.path, recordedAt: 5, operation: .next(deadline: nil, taken: [again]))
        let bytes = [2] + Self.headerBytes.dropFirst() + [4, 0, 1, 1, 8, 1, 0x71, 1, 1, 0, 9, 0xAC, 2]
        #expect(entry.encoded() == bytes)
        #expect(try HistoryEntry.decode(bytes) == entry)
        for count in bytes.indices {
            #expect(throws: WireError.self) { try HistoryEntry.decode(Array(bytes[..<count])) }
        }
    }

    @Test("Truncated input and trailing bytes are rejected")
    func truncatedInputAndTrailingBytesAreRejected() {
        for (operation, bytes) in Self.operations {
            let whole = Self.entryHeader(operation.kind) + bytes
            for count in whole.indices {
                #expect(throws: WireError.self, "\(operation) cut to \(count)") {
                    try HistoryEntry.decode(Array(whole[..<count]))
                }
            }
            #expect(throws: WireError.self) { try HistoryEntry.decode(whole + [0]) }
        }
    }

    @Test("Huge counters are rejected")
    func hugeCountersAreRejected() {
        let loop = HistoryOperation.loop(iteration: .max, state: [], result: nil)
        let step = HistoryOperation.step(.started, attempts: .max, log: AttemptLog(), startedAt: 0)
        for (sequence, operation) in [
            (UInt64.max, HistoryOperation.sleep(until: 0, done: true)), (1, loop), (1, step),
        ] {
            let entry = HistoryEntry(
                sequence: sequence, path: Self.path, recordedAt: 5, operation: operation)
            #expect(throws: WireError.self, "\(operation)") { try HistoryEntry.decode(entry.encoded()) }
        }
        let run = RunRecord(status: .running, since: 0, crashWakes: .max, startedAt: 0)
        #expect(throws: WireError.self) { try RunRecord.decode(run.encoded()) }
    }

    @Test("A run record with its origin keeps its encoding")
    func originEncodingIsStable() throws {
        var record = RunRecord(status: .pending, since: 2, startedAt: 3)
        record.lineage.origin = 7
        let golden: [UInt8] = [6, 1, 2, 0, 0, 0, 3, 0, 0, 0, 0, 1, 0, 0, 0, 0, 7]
        #expect(try RunRecord.decode(record.encoded()) == record)
        #expect(try RunRecord.decode(golden) == record.withEarlierRules)
    }

    @Test("A run record of version 13 is reopened after its cancellation")
    func version13IsReopened() throws {
        var record = RunRecord(status: .rollingBack, since: 2, startedAt: 3)
        record.isReopenedAfterCancellation = true
        let golden: [UInt8] = [13, 6, 2, 0, 0, 0, 3, 0, 0, 0, 0, 1] + Array(repeating: 0, count: 21)
        #expect(try RunRecord.decode(record.encoded()) == record)
        #expect(try RunRecord.decode(golden) == record.withEarlierRules)
    }

    @Test("A run record with open operations keeps its encoding")
    func openOperationsEncodingIsStable() throws {
        var record = RunRecord(status: .waiting, since: 2, startedAt: 3)
        record.inputDigest = InputDigest(rawValue: 5)
        record.openOperations = [
            ActiveOperation(.race, at: HistoryPath([.name("r")]), .running, detail: .branches(count: 2))
        ]
        let head: [UInt8] = [8, 4, 2, 0, 0, 0, 3, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0]
        let digest: [UInt8] = [5, 0, 0, 0, 0, 0, 0, 0]
        let open: [UInt8] = [0, 0, 0, 1, 1, 0, 1, 0x72, 2, 1, 2, 0]
        #expect(try RunRecord.decode(record.encoded()) == record)
        #expect(try RunRecord.decode(head + digest + open) == record.withEarlierRules)
    }

    @Test("A run record with a diagnosis keeps its encoding")
    func diagnosisEncodingIsStable() throws {
        var record = RunRecord(status: .waiting, since: 2, startedAt: 3)
        record.inputDigest = InputDigest(rawValue: 5)
        (record.diagnosis.step, record.diagnosis.error) = ("s", FailureRecord(type: "E", message: "m"))
        (record.diagnosis.waits, record.diagnosis.omittedWaitCount) = (["w"], 7)
        record.diagnosis.awaitedRuns = ["a"]
        record.diagnosis.failedBranches = [.init(path: "b", failure: FailureRecord(type: "F", message: ""))]
        let head: [UInt8] = [10, 4, 2, 0, 0, 0, 3, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0]
        let unused: [UInt8] = [0, 0, 0, 0, 0, 0]
        let diagnosis: [UInt8] = [1, 115, 1, 1, 69, 1, 109, 1, 1, 119, 1, 1, 97, 1, 1, 98, 1, 70, 0, 7, 0]
        #expect(try RunRecord.decode(record.encoded()) == record)
        #expect(try RunRecord.decode(head + unused + diagnosis) == record.withEarlierRules)
    }

    @Test("A taken message with a sender has version 10")
    func aTakenMessageWithASenderHasVersion10() throws {
        let message = TakenMessage(number: 1, queue: "q", body: [49], requester: nil, sender: [0, 2])
        let entry = HistoryEntry(
            sequence: 1, path: HistoryPath([]), recordedAt: 2,
            operation: .next(deadline: nil, taken: [message]))
        let bytes = entry.encoded()
        #expect(bytes.first == 10)
        #expect(bytes.suffix(16) == [0, 1, 1, 1, 1, 113, 1, 49, 0, 0, 1, 0, 1, 2, 0, 2])
        #expect(try HistoryEntry.decode(bytes) == entry)
    }

    @Test("A moved message keeps its origin")
    func aMovedMessageKeepsItsOrigin() throws {
        let message = TakenMessage(number: 9, queue: "q", body: [49], requester: nil, origin: 7)
        let entry = HistoryEntry(
            sequence: 1, path: HistoryPath([.name("n")]), recordedAt: 1,
            operation: .next(deadline: nil, taken: [message]))
        let bytes = entry.encoded()
        #expect(bytes.first == 11 && bytes.suffix(3) == [0, 1, 7])
        #expect(try HistoryEntry.decode(bytes) == entry)
    }

    @Test("The identity of a fan-out item never changes")
    func itemIdentityIsStable() throws {
        let items = FanOutItems([Array(#"{"a":[1,"b"]}"#.utf8)])
        let entry = HistoryEntry(sequence: 2, path: Self.path, recordedAt: 5, operation: .items(items))
        let hashes: [UInt8] = [
            137, 35, 16, 83, 84, 188, 113, 82, 1, 16, 219, 64, 79, 168, 248, 175, 0, 121, 255, 73, 165, 45,
            100, 54, 155,
        ]
        let columns: [UInt8] = [
            1, 137, 35, 16, 83, 84, 188, 113, 82, 183, 5, 70, 88, 187, 150, 15, 241, 110, 188, 93, 69, 215, 8,
            121, 84,
        ]
        #expect(Array(entry.encoded().suffix(26)) == hashes + [0])
        #expect(try HistoryEntry.decode(entry.encoded().dropLast() + columns) == entry)
    }

    @Test("A step with a checkpoint has golden bytes")
    func checkpointHasGoldenBytes() throws {
        let attempt = AttemptRecord(startedAt: 3, endedAt: 4, failure: FailureRecord(type: "T", message: "m"))
        let entry = HistoryEntry(
            sequence: 2, path: Self.path, recordedAt: 5,
            operation: .step(
                .retrying(at: 9, interruptions: 1), attempts: 1,
                log: AttemptLog(failures: [attempt], checkpoint: [55]), startedAt: 3))
        let tail: [UInt8] = [1, 1, 3, 1, 3, 4, 1, 84, 1, 109, 1, 1, 55, 1, 9, 1]
        #expect(entry.encoded().first == 13 && Array(entry.encoded().suffix(tail.count)) == tail)
        #expect(try HistoryEntry.decode(entry.encoded()) == entry)
    }

    @Test("Each detail of an open operation is stored as a number and a time")
    func operationDetailsHaveGoldenBytes() throws {
        func check(_ kind: ActiveOperation.Kind, _ detail: ActiveOperation.Detail?, _ tail: [UInt8]) throws {
            var record = RunRecord(status: .waiting, since: 2, startedAt: 3)
            record.openOperations = [ActiveOperation(kind, at: Self.path, .running, detail: detail)]
            let laterFields: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 1, 1, 0, 0, 0]
            #expect(Array(record.encoded().suffix(tail.count + laterFields.count)) == tail + laterFields)
            #expect(try RunRecord.decode(record.encoded()) == record)
        }
        try check(.join, .branches(count: 3), [1, 1, 3, 0])
        let progress = ActiveOperation.Progress(completed: 7, incomplete: 2)
        try check(.join, .branches(count: 100, progress: progress), [1, 1, 100, 0x87, 0x80, 0x08])
        try check(.branch, nil, [3, 1, 0, 0])
        try check(.step, .attempt(number: 2, startedAt: 9), [4, 1, 2, 9])
        try check(.wait, .terms(ActiveOperation.Terms(retries: 16_385)), [7, 1, 5, 0])
        try check(.wait, nil, [7, 1, 0, 0])
    }

    @Test("Unknown versions and tags are rejected")
    func unknownVersionsAndTagsAreRejected() {
        #expect(throws: WireError.version(what: "history entry", found: 25, newest: 24)) {
            try HistoryEntry.decode([25] + Self.headerBytes.dropFirst() + [6, 1])
        }
        #expect(throws: WireError.unknown(what: "operation", value: 16)) {
            try HistoryEntry.decode(Self.entryHeader(.race) + [16, 1])
        }
        #expect(throws: WireError.unknown(what: "operation", value: 9), "version 3 has no joins") {
            try HistoryEntry.decode(Self.entryHeader(.call) + [9, 0])
        }
        #expect(throws: WireError.unknown(what: "branch outcome", value: 3)) {
            try HistoryEntry.decode(Self.entryHeader(.join) + [9, 1, 1, 0x61, 3])
        }
        #expect(throws: WireError.unknown(what: "operation", value: 8), "version 1 has no messages") {
            try HistoryEntry.decode(Self.headerBytes + [8] + Self.sentMessageBytes)
        }
        #expect(throws: WireError.unknown(what: "call state", value: 3)) {
            try HistoryEntry.decode(Self.entryHeader(.call) + [7] + Self.sentMessageBytes + [0, 3])
        }
        #expect(throws: WireError.unknown(what: "step state", value: 4)) {
            try HistoryEntry.decode(Self.headerBytes + [1, 1, 9, 0, 4])
        }
        #expect(throws: WireError.unknown(what: "turn state", value: 2)) {
            try HistoryEntry.decode(Self.headerBytes + [2, 2])
        }
        #expect(throws: WireError.version(what: "run record", found: 20, newest: 19)) {
            try RunRecord.decode([20])
        }
        #expect(throws: WireError.unknown(what: "run status", value: 13)) {
            try RunRecord.decode([1, 13, 0, 0, 0, 0, 0])
        }
    }

    @Test("Run records keep their encoding")
    func runRecordEncodingIsStable() throws {
        let plain = RunRecord(status: .running, since: 300, startedAt: 1)
        let full = RunRecord(
            status: .stalled, since: 2, detail: "d", failure: Self.failure, crashWakes: 128, startedAt: 3)
        let parked = RunRecord(
            status: .running, since: 4, startedAt: 1,
            parking: Parking(cause: .byHand, reason: "p", since: 5),
            strikes: [Strike(time: 6, reason: "s")])
        let steered = RunRecord(
            status: .running, since: 4, startedAt: 1,
            steering: [CommandRecord(time: 7, by: "b", command: "c", outcome: "o")])
        var returned = RunRecord(status: .completed, since: 4, startedAt: 1)
        returned.output = [0x37]
        returned.children = ["k"]
        let golden: [(RunRecord, [UInt8])] = [
            (returned, [5, 9, 4, 0, 0, 0, 1, 0, 0, 0, 0, 1, 0, 0, 1, 1, 0x37, 1, 1, 0x6B]),
            (plain, [1, 2, 0xAC, 2, 0, 0, 0, 1]),
            (full, [1, 8, 2, 1, 0x64, 1, 1, 0x45, 2, 0x6E, 0x6F, 0x80, 1, 3]),
            (steered, [3, 2, 4, 0, 0, 0, 1, 0, 0, 1, 7, 1, 0x62, 1, 0x63, 1, 0x6F]),
            (parked, [2, 2, 4, 0, 0, 0, 1, 1, 2, 1, 0x70, 5, 1, 6, 1, 0x73]),
        ]
        for (record, bytes) in golden {
            #expect(try RunRecord.decode(record.encoded()) == record)
            #expect(try RunRecord.decode(bytes) == record.withEarlierRules)
            for count in bytes.indices {
                #expect(throws: WireError.self) { try RunRecord.decode(Array(bytes[..<count])) }
            }
            #expect(throws: WireError.self) { try RunRecord.decode(bytes + [0]) }
        }
        #expect(StoredRunStatus.allCases.map(\.rawValue) == Array(1...12))
        #expect(StoredRunStatus.allCases.filter(\.hasEnded) == [.completed, .failed, .cancelled, .destroyed])
    }

    @Test("W11: idempotency keys are deterministic, and keys and seeds differ for different inputs")
    func idempotencyKeysAreDeterministic() {
        let key = StableNames.idempotencyKey(run: [1, 2, 3], path: Self.path)
        #expect(key == StableNames.idempotencyKey(run: [1, 2, 3], path: Self.path))
        #expect(key.count == 32)
        let others = [
            StableNames.idempotencyKey(run: [1, 2, 4], path: Self.path),
            StableNames.idempotencyKey(
                run: [1, 2, 3], path: HistoryPath([.name("l"), .iteration(301), .name("s")])),
            StableNames.idempotencyKey(run: [1, 2, 3], path: HistoryPath([.name("l/#300/s")])),
        ]
        #expect(Set(others + [key]).count == 4)
        let seeds = (0..<4).map { StableNames.seed(run: [1], path: Self.path, count: $0) }
        #expect(Set(seeds).count == 4)
    }
}
