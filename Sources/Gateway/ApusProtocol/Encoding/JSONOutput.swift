import ApusBase
import Foundation

/// A fast JSON encoder that writes directly into one buffer. It has two styles.
///
/// A user value is written exactly as `JSONEncoder` writes it with sorted keys. Unusual or invalid input,
/// such as interleaved containers, a `superEncoder` or NaN, sets `needsFallback`. `PayloadCoding` then falls
/// back to Foundation, which also produces the error messages.
///
/// A document of the client protocol keeps the order of its members, and can embed encoded JSON. It has no
/// fallback, so its types must not throw. Structs with a synthesized `Encodable` conformance never do.
package final class JSONOutput {
    /// The start offset and nesting depth of a value.
    struct Position {
        var offset: Int
        var level: Int
    }

    /// The byte range of an object member.
    struct Member {
        var start: Int
        var end = 0
    }

    private struct Container {
        var offset: Int
        var isObject: Bool
        var firstMember: Int
        var count = 0
        var lastKey: String?
    }

    // Exclusivity checks are too costly on this hot path. No access overlaps a call into user code.
    @exclusivity(unchecked) var bytes: [UInt8] = []
    @exclusivity(unchecked) private var openContainers: [Container] = []
    @exclusivity(unchecked) private var members: [Member] = []
    @exclusivity(unchecked) private var scratch: [UInt8] = []
    @exclusivity(unchecked) private(set) var needsFallback = false
    /// The number of containers that will enclose a document, or nil for a user value.
    private let documentDepth: Int?
    /// The collection cache, or nil if caching is disabled.
    var collectionCache: EncodedCollections?

    var position: Position { Position(offset: bytes.count, level: openContainers.count) }

    init(documentDepth: Int? = nil) { self.documentDepth = documentDepth }

    func fallBack() { needsFallback = documentDepth == nil }

    /// Encodes a user value. Returns nil if the caller must fall back to Foundation.
    package static func encode(
        _ value: some Encodable, capacity: Int, _ memory: inout EncodedCollections?
    ) -> [UInt8]? {
        let output = JSONOutput()
        output.bytes.reserveCapacity(capacity)
        output.collectionCache = memory
        try? output.write(value)
        guard !output.needsFallback else { return nil }
        memory = output.collectionCache?.forNextEncoding
        return output.bytes
    }

    package static func encode(integer: Int) -> [UInt8] {
        var bytes: [UInt8] = []
        append(integer: integer, to: &bytes)
        return bytes
    }

    // MARK: Values

    func write<Value: Encodable>(_ value: Value) throws {
        guard !needsFallback, !writeIfKnownType(value) else { return }
        let start = position
        do {
            if documentDepth == nil, let collection = Value.self as? any EncodableCollection.Type {
                try withUnsafePointer(to: value) { try collection.write($0, to: self) }
            } else {
                try value.encode(to: JSONOutputEncoder(output: self, position: start))
            }
        } catch {
            // The output is now incomplete, even if the enclosing type catches the error and continues.
            fallBack()
            throw error
        }
        if bytes.count == start.offset || openContainers.count < start.level { fallBack() }
        closeContainers(to: start.level)
    }

    /// Writes `value` directly if its type is common or is a special case in `JSONEncoder`. Returns false for
    /// other types.
    private func writeIfKnownType<Value>(_ value: Value) -> Bool {
        // Safe: each cast is guarded by a type comparison.
        func cast<Known>(_: Known.Type) -> Known { unsafeBitCast(value, to: Known.self) }
        switch ObjectIdentifier(Value.self) {
        case ObjectIdentifier(String.self): write(text: cast(String.self))
        case ObjectIdentifier(Int.self): write(integer: cast(Int.self))
        case _ where documentDepth != nil: return writeIfKnownDocumentType(value)
        case ObjectIdentifier(Data.self): write(text: cast(Data.self).base64EncodedString())
        case ObjectIdentifier(URL.self): write(text: cast(URL.self).absoluteString)
        case ObjectIdentifier(Decimal.self):
            let number = cast(Decimal.self)
            write(plain: number.isNaN ? nil : number.description)
        case ObjectIdentifier(Date.self):
            write(plain: DateMarker.json(secondsSince2001: cast(Date.self).timeIntervalSinceReferenceDate))
        default: return false
        }
        return true
    }

    private func writeIfKnownDocumentType<Value>(_ value: Value) -> Bool {
        if Value.self == Instant.self, let text = (value as? Instant)?.text {
            write(text: text)
        } else if Value.self == JSONValue.self, case .encoded(let json)? = value as? JSONValue {
            // Embed invalid or too deeply nested JSON as a string, so that the document stays decodable.
            let error = Payload(json).validationError(atDepth: (documentDepth ?? 0) + openContainers.count)
            bytes += error == nil ? json : Payload(textOf: Payload(json)).bytes
        } else if Value.self == [String].self, let texts = value as? [String] {
            let level: Int = openContainers.count
            try? texts.write(to: self)
            closeContainers(to: level)
        } else if Value.self == [String: Int].self, let counts = value as? [String: Int] {
            writeObject {
                for (name, count) in counts.sorted(by: { $0.key < $1.key }) { member(name, count) }
            }
        } else {
            return false
        }
        return true
    }

    /// Writes the text without quoting or escaping it. If `plain` is nil, sets `needsFallback` instead.
    func write(plain: String?) {
        guard var plain else { return fallBack() }
        plain.withUTF8 { bytes.append(contentsOf: $0) }
    }

    func write(integer: some BinaryInteger) { Self.append(integer: integer, to: &bytes) }

    /// Appends an integer in decimal. Only a magnitude beyond 64 bits needs an intermediate string.
    private static func append(integer: some BinaryInteger, to bytes: inout [UInt8]) {
        guard let magnitude = UInt64(exactly: integer.magnitude) else {
            return JSONWriter.append(raw: String(integer), to: &bytes)
        }
        if integer < 0 { bytes.append(UInt8(ascii: "-")) }
        JSONWriter.append(integer: magnitude, to: &bytes)
    }

    func write(number: some BinaryFloatingPoint & CustomStringConvertible) {
        guard documentDepth == nil else {
            return write(plain: Int(exactly: number)?.description ?? Double(number).description)
        }
        write(plain: number.isFinite ? number.description : nil)
        if bytes.suffix(2).elementsEqual(".0".utf8) { bytes.removeLast(2) }
    }

    func write(text: String, isKey: Bool = false) {
        guard documentDepth == nil else { return JSONWriter.append(string: text, to: &bytes) }
        // Fall back to Foundation if a key has an escaped control character, which `keyPrecedes` would sort
        // incorrectly.
        if JSONWriter.append(string: text, escaping: .foundation, to: &bytes), isKey { fallBack() }
    }

    func append(_ character: Unicode.Scalar) { bytes.append(UInt8(ascii: character)) }

    // MARK: Containers

    /// Opens a container at `place`, unless one of the same kind is already open there.
    func beginContainer(at place: Position, isObject: Bool) {
        guard bytes.count == place.offset else {
            if !isOpen(place) || openContainers[place.level].isObject != isObject { fallBack() }
            return
        }
        openContainers.append(Container(offset: place.offset, isObject: isObject, firstMember: members.count))
        append(isObject ? "{" : "[")
        if openContainers.count > JSONScanner.valueDepthMax { fallBack() }
    }

    private func isOpen(_ place: Position) -> Bool {
        openContainers.count > place.level && openContainers[place.level].offset == place.offset
    }

    /// Starts the next value of the container at `place`, closing any nested containers.
    func beginValue(in place: Position, key: String?) {
        guard isOpen(place) else { return fallBack() }
        closeContainers(to: place.level + 1)
        if openContainers[place.level].count > 0 { append(",") }
        openContainers[place.level].count += 1
        guard let key else { return }
        if documentDepth == nil { members.append(Member(start: bytes.count)) }
        write(key: key)
    }

    /// Writes an object of a document. `body` writes its members with `member` or `beginMember`.
    func writeObject(_ body: () -> Void) {
        let start: Position = position
        beginContainer(at: start, isObject: true)
        body()
        closeContainers(to: start.level)
    }

    func beginMember(_ name: String) {
        let level: Int = openContainers.count - 1
        beginValue(in: Position(offset: openContainers[level].offset, level: level), key: name)
    }

    /// Writes a member of the innermost object, unless the value is nil.
    func member<Value: Encodable>(_ name: String, _ value: Value?) {
        guard let value else { return }
        beginMember(name)
        try? write(value)
    }

    /// The number of values in the container at `place`.
    func count(at place: Position) -> Int { isOpen(place) ? openContainers[place.level].count : 0 }

    /// Returns the coding path. Also sets `needsFallback`, because output that depends on its path cannot be
    /// cached.
    func path(to place: Position) -> [any CodingKey] {
        fallBack()
        return openContainers.prefix(place.level).map {
            $0.lastKey?.codingKey ?? max(0, $0.count - 1).codingKey
        }
    }

    func write(key: String) {
        if !openContainers.isEmpty { openContainers[openContainers.count - 1].lastKey = key }
        write(text: key, isKey: true)
        append(":")
    }

    private func closeContainers(to level: Int) {
        while openContainers.count > level, !needsFallback {
            let container = openContainers.removeLast()
            if members.count - container.firstMember > 1 { sortMembers(from: container.firstMember) }
            members.removeLast(members.count - container.firstMember)
            append(container.isObject ? "}" : "]")
        }
    }

    private func sortMembers(from first: Int) {
        let own = first..<members.count
        let start = members[first].start
        if own.dropLast().allSatisfy({ keyPrecedes(members[$0].start, members[$0 + 1].start) }) { return }
        append(",")
        for index in own {
            members[index].end = index + 1 < members.count ? members[index + 1].start : bytes.count
        }
        members.withUnsafeMutableBufferPointer { members in
            var sorted = UnsafeMutableBufferPointer(rebasing: members[own])
            sorted.sort { keyPrecedes($0.start, $1.start) }
        }
        scratch.removeAll(keepingCapacity: true)
        scratch.append(contentsOf: bytes[start...])
        bytes.removeLast(scratch.count)
        scratch.withUnsafeBufferPointer { unsorted in
            for index in own {
                let range = members[index].start - start..<members[index].end - start
                bytes.append(contentsOf: UnsafeBufferPointer(rebasing: unsorted[range]))
            }
        }
        bytes.removeLast()
    }

    /// Compares the keys at two offsets by their UTF-8 bytes. Sets `needsFallback` if the keys are equal.
    func keyPrecedes(_ one: Int, _ other: Int) -> Bool {
        func next(_ offset: inout Int) -> Int {
            offset += 1
            if bytes[offset] == UInt8(ascii: "\"") { return -1 }
            if bytes[offset] == UInt8(ascii: "\\") { offset += 1 }
            return Int(bytes[offset])
        }
        var one = one
        var other = other
        while true {
            let left = next(&one)
            let right = next(&other)
            if left != right { return left < right }
            if left < 0 {
                fallBack()
                return false
            }
        }
    }
}
