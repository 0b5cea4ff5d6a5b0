extension Array where Element: Sendable {
    /// Maps the elements with at most `width` concurrent tasks, and returns the results in order. Used to
    /// overlap object storage requests.
    package func mapConcurrently<Output: Sendable>(
        width: Int = 4, _ transform: @escaping @Sendable (Element) async throws -> Output
    ) async throws -> [Output] {
        try await withThrowingTaskGroup(of: (index: Int, value: Output).self) { group in
            var outputs: [(index: Int, value: Output)] = []
            for (index, element) in enumerated() {
                if index >= width {
                    // Wait for a running task before starting another.
                    let finished = try await group.next()
                    if let finished { outputs.append(finished) }
                }
                group.addTask { (index, try await transform(element)) }
            }
            for try await output in group {
                outputs.append(output)
            }
            return outputs.sorted { $0.index < $1.index }.map(\.value)
        }
    }
}
