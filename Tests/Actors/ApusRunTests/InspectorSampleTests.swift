import Foundation
import Testing

@testable import WorkflowTrials

private let outputPath = ProcessInfo.processInfo.environment["APUS_INSPECTOR_SAMPLES"]

/// Exports runs for `clients/javascript/test/inspector/generated.test.js`, which starts this test.
@Suite("Random workflows as the inspector receives them")
struct InspectorSampleTests {
    @Test("Each run is exported with its program, one run for each line", .enabled(if: outputPath != nil))
    func runsAreExportedWithPrograms() throws {
        var lines: [String] = []
        for seed in 0..<200 as Range<UInt64> {
            let run = ProgramRun(seed: seed)
            var samples: [String] = []
            try run.check(inspected: { samples.append($0) })
            #expect(!samples.isEmpty)
            let text = try JSONEncoder().encode(WorkflowTrials.Operation.text(run.program))
            let program = String(decoding: text, as: UTF8.self)
            lines.append(
                #"{"seed":\#(seed),"program":\#(program),"samples":[\#(samples.joined(separator: ","))]}"#)
        }
        try lines.joined(separator: "\n").write(
            toFile: try #require(outputPath), atomically: true, encoding: .utf8)
    }
}
