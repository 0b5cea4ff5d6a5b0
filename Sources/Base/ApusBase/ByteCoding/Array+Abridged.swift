extension [String] {
    /// Lists at most `limit` names for a message, and counts the others.
    package func abridged(to limit: Int) -> String {
        let first: String = prefix(limit).joined(separator: ", ")
        return count > limit ? "\(first) and \(count - limit) more" : first
    }
}
