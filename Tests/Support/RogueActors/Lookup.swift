import Apus

/// A run whose step reads from a Swift actor that all runs share. An input other than 0 makes it trap there.
public struct Lookup: DurableActor {
    public typealias Input = Int

    private actor Table {
        static let shared: Table = Table()
        private let values: [Int] = [7]

        func value(at index: Int) -> Int { values[index] }
    }

    public init() {}

    public func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        let index = try workflow.requiredInput
        return try await workflow.step("read", timeout: .seconds(2)) { await Table.shared.value(at: index) }
    }
}
