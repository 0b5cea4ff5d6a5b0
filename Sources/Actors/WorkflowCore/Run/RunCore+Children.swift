/// Keeps the actors whose runs end with this one.
extension RunCore {
    /// More could not be told in one record of the run.
    public static let childrenMax = 1_000

    /// - Returns: false if there are too many.
    public mutating func adopt(child: String) -> Bool {
        guard !record.children.contains(child) else { return true }
        guard record.children.count < Self.childrenMax else { return false }
        record.children.append(child)
        isChanged = true
        return true
    }

    /// The child has ended by itself.
    public mutating func forget(child: String) {
        guard let place = record.children.firstIndex(of: child) else { return }
        record.children.remove(at: place)
        isChanged = true
    }

    /// The children that are to be cancelled because the run has ended.
    public mutating func takeChildren() -> [String] { exchange(&record.children, with: []) }
}
