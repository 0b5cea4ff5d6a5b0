import ApusWorkflowCore

/// Implements the paged `forEach` as a loop over pages. Finished pages are removed from the history.
struct PagedFanOut<Definition: DurableActor, Item: Codable & Sendable, Cursor: Codable & Sendable>: Sendable {
    private struct Position: Codable, Sendable {
        var cursor: Cursor
        /// The number of items in earlier pages.
        var count: Int
    }

    /// The maximum number of items in one join, which bounds the history of a large page. Do not change it,
    /// because recorded history paths depend on it.
    private static var sliceSize: Int { 1_000 }

    let concurrencyLimit: Int?
    let failFast: Bool
    let loadPage: BranchGroup<Definition>.Body<Cursor, ItemPage<Item, Cursor>>
    let body: BranchGroup<Definition>.Body<Item, Void>

    func run(_ name: String, from first: Cursor, in workflow: inout Workflow<Definition>) async throws -> Int
    {
        try await LoopRunner.run(
            name, in: workflow, state: Position(cursor: first, count: 0), rules: .paged
        ) {
            (loop, position) -> LoopStep<Int> in
            let cursor = position.cursor
            // Load the page in a single-branch join, which records it, so that every replay sees the same
            // items in the same order.
            let page = try await BranchGroup("page", in: loop, .all(failFast: false))
                .runByPosition([cursor], loadPage)[0]
            if !page.items.isEmpty { try await process(page.items, firstNumber: position.count, in: &loop) }
            position.count += page.items.count
            // If `Cursor` is itself optional, a nil cursor arrives as `.some(nil)`, so check its JSON too.
            guard let next = page.next, try PayloadCoding.encode(next) != RecordedValue.void.bytes else {
                return .done(position.count)
            }
            position.cursor = next
            return .again
        }
    }

    private func process(
        _ items: [Item], firstNumber: Int, in workflow: inout Workflow<Definition>
    ) async throws {
        _ = try await LoopRunner.run("slices", in: workflow, state: 0, rules: .paged) {
            (loop, start) -> LoopStep<NoOutput> in
            let slice = Array(items.dropFirst(start).prefix(Self.sliceSize))
            let group = BranchGroup("items", in: loop, .all(failFast: failFast), limit: concurrencyLimit)
            _ = try await group.runByPosition(slice, firstNumber: firstNumber + start) { branch, item in
                try await body(&branch, item)
                return NoOutput()
            }
            start += slice.count
            return start < items.count ? .again : .done
        }
    }
}
