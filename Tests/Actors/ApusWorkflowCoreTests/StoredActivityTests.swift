import ApusBase
import ApusWorkflowCore
import Testing

@Suite("Activities in released run records") struct StoredActivityTests {
    private static func releasedPhrases(naming name: String) -> [(String, StoredActivity)] {
        [
            ("step \"\(name)\", attempt 12", .step(path: name, attempt: 12)),
            ("a message in \"\(name)\" or \"b\"", .message(queues: [name, "b"])),
            ("the answer of \(name)", .response(target: name)),
            ("room for a message to \(name)", .queueSpace(target: name)),
            ("a timer", .timer), ("its time", .timer), ("the condition \"\(name)\"", .condition),
            ("the next attempt of step \"\(name)\"", .retry),
            ("a worker of task \"t\" for step \"\(name)\"", .worker),
            ("worker \"w\" to finish attempt 1 of step \"\(name)\"", .job),
            ("free capacity on the node for step \"\(name)\"", .capacity),
            ("a slot of limit \"l\" for step \"\(name)\"", .limit),
        ]
    }

    @Test("Names are decoded unchanged, also if they contain quotes or parts of phrases")
    func namesAreDecodedUnchanged() {
        var random = SplitMix64(seed: 79)
        let pieces: [String] = ["a", "\"", "\u{301}", "/", "\n", "a timer", "\", attempt 3", " limit ", ";x"]
        for _ in 0..<100 {
            let name: String = pieces.shuffled(using: &random).prefix(3).joined()
            for (phrase, expected) in Self.releasedPhrases(naming: name) {
                var record = RunRecord(status: .waiting, since: 0, detail: phrase, startedAt: 0)
                record.diagnosis.waits = [phrase, "\(phrase) at \"\(name)\""]
                #expect(record.activity == expected)
                #expect(record.diagnosis.activities.map(\.activity) == [expected, expected])
                #expect(record.diagnosis.activities.map(\.path) == [nil, name])
            }
            for outcome in ["was rewound to \"\(name)\"", "will be rewound to \"\(name)\"; repeats \"b\""] {
                let command = CommandRecord(time: 0, by: "", command: "rewind", outcome: "the run " + outcome)
                #expect(command.rewindTarget == name)
            }
        }
    }

    @Test("An operator's reason is neither an activity nor a rewind")
    func reasonsAreNotDecoded() {
        #expect(RunRecord(status: .paused, since: 0, detail: "a timer", startedAt: 0).activity == nil)
        let command = CommandRecord(time: 0, by: "", command: "park", outcome: "the run was rewound to \"a\"")
        #expect(command.rewindTarget == nil)
    }

    @Test("A truncated or ambiguous wait has no names")
    func unclearWaitsHaveNoNames() {
        var diagnosis = RunDiagnosis()
        let long: String = "the answer of " + String(repeating: "€", count: 200)
        diagnosis.waits = [long.prefix(bytes: RunDiagnosis.textBytesMax), #"a timer at "a at "b""#]
        #expect(diagnosis.activities.map(\.activity) == [.unknown, .timer])
        #expect(diagnosis.activities.map(\.path) == [nil, nil])
    }
}
