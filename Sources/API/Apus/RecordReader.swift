import ApusWorkflowCore

/// Decodes an operation's recorded result as the type that the current code expects.
///
/// A mismatch stalls the run instead of failing it (W7). A failure would be permanent and trigger
/// compensation, although deploying compatible code can fix the problem.
struct RecordReader: Sendable {
    let driver: any RunDriver
    /// The scope that contains the operation.
    let scope: WorkflowCore.Node
    /// The path of `scope`.
    let path: HistoryPath
    let name: String

    func value<Value: Decodable & Sendable>(of result: OperationResult, as type: Value.Type) throws -> Value {
        switch result {
        // The cast is safe because the operation just returned a `Value`. `as?` would add a metadata lookup.
        case .fresh(let value): return value as! Value
        case .recorded(let bytes): return try read(type, from: bytes)
        }
    }

    func read<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws -> Value {
        try read(type) { try PayloadCoding.decodeWithPaths(type, from: bytes) }
    }

    /// Returns the result of `decode`. If decoding fails, stalls the run and throws.
    func read<Value, Result>(_ type: Value.Type, _ decode: () throws -> Result) throws -> Result {
        do { return try decode() } catch {
            let place = HistoryPath(path.components + [.name(name)])
            throw driver.stall("the recorded value of \"\(place)\"", expectedType: type, error, in: scope)
        }
    }
}

extension Workflow {
    /// See `RunDriver.reportDeployProblem`.
    package var reportDeployProblem: (@Sendable (String) -> Void)? { driver.reportDeployProblem }
}

extension RecordReader {
    /// Decodes a loop's state, and preserves any stored members that `Value` does not decode. During a deploy
    /// check, reports each such member as a problem.
    func load<Value>(_ stored: [UInt8], with coding: inout EvolvingValue<Value>) throws -> Value {
        let value = try read(Value.self) { try coding.load(stored) }
        for path in coding.unreadPaths {
            let remedy = StateCoding.remedy(
                forUnread: path, in: "\(Value.self), which must be a DurableState")
            driver.reportDeployProblem?(
                "the loop \"\(name)\" does not read \"\(path)\" in its state; \(remedy)")
        }
        return value
    }

    /// Stalls the run because its history is incompatible with the code. Returns the error to throw.
    func stallOnMismatch(_ what: String) -> any Error {
        driver.stall("at \"\(HistoryPath(path.components + [.name(name)]))\" \(what)", in: scope)
        return RunClosed()
    }
}

extension RunDriver {
    /// Stalls the run because a recorded value cannot be decoded. Returns the error to throw.
    func stall<Value>(
        _ what: String, expectedType type: Value.Type, _ error: any Error, in scope: WorkflowCore.Node
    ) -> any Error {
        stall("\(what) cannot be decoded as \(type): \(PayloadCoding.explain(error))", in: scope)
        return RunClosed()
    }
}
