import ApusBase

/// An HTTP request that an actor's `onRequest` handles.
package struct RawRequest: Hashable, Sendable {
    package var method: String
    /// The percent-encoded path and query, relative to the actor's `/request` route. It starts with a slash.
    package var target: String
    package var headers: [RawHeader]
    package var body: [UInt8]

    package init(method: String, target: String, headers: [RawHeader] = [], body: [UInt8] = []) {
        self.method = method
        self.target = target
        self.headers = headers
        self.body = body
    }

    /// The decoded, non-empty segments of a target's path, or nil if one is not percent-encoded UTF-8.
    ///
    /// `authorize` and the handler both use this function, so they cannot disagree about a path.
    package static func path(of target: String) -> [String]? {
        let segments = target.utf8.prefix { $0 != UInt8(ascii: "?") }.split(separator: UInt8(ascii: "/"))
        let decoded = segments.compactMap { Substring($0).percentDecoded }
        return decoded.count == segments.count ? decoded : nil
    }
}

extension Substring {
    /// The percent-decoded string, or `nil` if it contains an invalid escape or decodes to invalid UTF-8.
    package var percentDecoded: String? {
        let hasEscapes = utf8.withContiguousStorageIfAvailable { $0.contains(UInt8(ascii: "%")) }
        return hasEscapes == false ? String(self) : ActorKey.percentDecoded(utf8)
    }
}
