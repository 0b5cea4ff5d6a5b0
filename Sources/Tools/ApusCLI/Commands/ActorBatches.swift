/// Sends requests to several actors concurrently, which lets their changes share commits.
enum ActorBatches {
    private static let size: Int = 16

    /// Calls `request` for each element, and passes the results to `receive` in the order of the elements.
    /// - Throws: The first error, after the other results of its batch were received.
    static func forEach<Element: Sendable, Output: Sendable>(
        of elements: [Element], request: @escaping @Sendable (Element) async throws -> Output,
        receive: (Element, Output) -> Void
    ) async throws {
        for start in stride(from: 0, to: elements.count, by: size) {
            let batch: ArraySlice<Element> = elements[start...].prefix(size)
            let tasks: [Task<Output, any Error>] = batch.map { element in
                Task { try await request(element) }
            }
            var failure: (any Error)?
            for (element, task) in zip(batch, tasks) {
                do {
                    receive(element, try await task.value)
                } catch {
                    failure = failure ?? error
                }
            }
            if let failure { throw failure }
        }
    }
}
