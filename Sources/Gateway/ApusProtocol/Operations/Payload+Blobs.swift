import ApusBase

extension Payload {
    /// The references to blobs at any depth of the JSON. Only their identifiers and owners are set.
    ///
    /// Access checks rely on this list, so it includes every object through which a blob could be read, even
    /// one with an invalid size.
    package var blobs: [Blob] {
        guard let members else { return (elements ?? []).flatMap(\.blobs) }
        let nested: [Blob] = members.values.flatMap(\.blobs)
        guard let id = members["id"]?.string, Blob.isValid(id: id), members["size"] != nil,
            let kind = members["kind"]?.string, let key = members["key"]?.strings
        else { return nested }
        return [Blob(id: id, kind: kind, key: key, size: 0, name: nil, contentType: nil)] + nested
    }
}

extension Blob {
    /// The actor that stores the blob, or nil if the reference has an invalid address.
    package var owner: ActorAddress? { try? ActorAddress(kind: ActorKind(kind), key: ActorKey(key)) }
}
