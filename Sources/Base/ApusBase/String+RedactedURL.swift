extension String {
    /// This URL without its credentials, query and fragment, for errors and logs. The URL can be invalid.
    package var redactedAsURL: String {
        let afterScheme: Substring = drop { $0 != ":" }
        let authorityStart: Index =
            afterScheme.hasPrefix("://") ? afterScheme.dropFirst(3).startIndex : startIndex
        let authority: Substring = self[authorityStart...].prefix { !"/?#".contains($0) }
        guard let credentialsEnd = lastIndex(of: "@"), !authority.isHostAndPort else {
            return String(withoutQuery)
        }
        let scheme: Substring = self[..<authorityStart]
        // A password can contain an unescaped `/`, `?` or `#`, so its end is then unknown.
        guard credentialsEnd < authority.endIndex else { return "\(scheme)***" }
        return "\(scheme)***\(self[credentialsEnd...].withoutQuery)"
    }
}

extension StringProtocol {
    fileprivate var withoutQuery: SubSequence { prefix { $0 != "?" && $0 != "#" } }

    /// Whether this authority is a host with an optional numeric port.
    fileprivate var isHostAndPort: Bool {
        guard !isEmpty, !contains("@") else { return false }
        guard last != "]", let colon = lastIndex(of: ":") else { return true }
        return UInt16(self[colon...].dropFirst()) != nil
    }
}
