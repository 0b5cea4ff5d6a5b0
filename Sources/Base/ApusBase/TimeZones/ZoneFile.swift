/// The rules of one time zone, decoded from a file in the TZif format (RFC 9636).
package struct ZoneFile: ZoneRules, Hashable {
    /// The largest file that is read. Real zone files are under 4 KiB.
    package static let bytesMax = 64 << 10

    /// The transition times, in strictly ascending order.
    private var transitionTimes: [Int] = []
    /// The offset before the first transition, then the offset after each transition.
    private var offsets: [Int] = []
    /// The rule that applies after the last transition.
    private var footer: AnnualRule?

    /// Decodes any version of the format. Files that count leap seconds are rejected.
    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ZoneFile {
        var input = Input(rest: bytes[...])
        var header = try Header(&input)
        var file = ZoneFile()
        guard header.hasSecondBlock else {
            try file.readBlock(&input, header, timeBytes: 4)
            return file
        }
        _ = try input.take(header.blockBytes(timeBytes: 4))
        header = try Header(&input)
        try file.readBlock(&input, header, timeBytes: 8)
        let lines = input.rest.split(separator: 0x0A, maxSplits: 2, omittingEmptySubsequences: false)
        guard lines.count == 3, lines[0].isEmpty else { throw .invalid("the footer of a zone file") }
        if !lines[1].isEmpty { file.footer = try AnnualRule(lines[1]) }
        return file
    }

    private mutating func readBlock(_ input: inout Input, _ header: Header, timeBytes: Int) throws(WireError)
    {
        var block = Input(rest: try input.take(header.blockBytes(timeBytes: timeBytes)))
        guard header.leapSecondCount == 0 else { throw .invalid("a zone file with leap seconds") }
        for _ in 0..<header.transitionCount {
            let time = try block.readSigned(timeBytes)
            guard time > transitionTimes.last ?? -(1 << 60), time < 1 << 60 else {
                throw .invalid("a transition time in a zone file")
            }
            transitionTimes.append(time)
        }
        let indexes = try block.take(header.transitionCount)
        var types: [Int] = []
        for _ in 0..<header.typeCount {
            let offset = try block.readSigned(4)
            guard -89_999...93_599 ~= offset else { throw .invalid("a UTC offset in a zone file") }
            types.append(offset)
            // Skip the daylight saving flag and the abbreviation index.
            _ = try block.take(2)
        }
        for index in [0] + indexes {
            guard Int(index) < types.count else { throw .invalid("a time type in a zone file") }
            offsets.append(types[Int(index)])
        }
    }

    package func offset(at time: Int) -> Int {
        let count = transitionCount(through: time)
        if count == transitionTimes.count, let footer { return footer.offset(at: time) }
        return offsets[count]
    }

    package func transition(after time: Int) -> Int? {
        let count = transitionCount(through: time)
        return count < transitionTimes.count ? transitionTimes[count] : footer?.transition(after: time)
    }

    private func transitionCount(through time: Int) -> Int { transitionTimes.prefixCount { $0 <= time } }
}

private struct Header {
    let hasSecondBlock: Bool
    let indicatorCount: Int
    let leapSecondCount: Int
    let transitionCount: Int
    let typeCount: Int
    let abbreviationBytes: Int

    init(_ input: inout Input) throws(WireError) {
        guard try input.take(4).elementsEqual("TZif".utf8) else {
            throw .invalid("the signature of a zone file")
        }
        hasSecondBlock = try input.take(16).first != 0
        indicatorCount = try input.readCount() + input.readCount()
        leapSecondCount = try input.readCount()
        transitionCount = try input.readCount()
        typeCount = try input.readCount()
        abbreviationBytes = try input.readCount()
    }

    func blockBytes(timeBytes: Int) -> Int {
        transitionCount * (timeBytes + 1) + typeCount * 6 + abbreviationBytes + leapSecondCount
            * (timeBytes + 4)
            + indicatorCount
    }
}

/// Reads big-endian integers.
private struct Input {
    var rest: ArraySlice<UInt8>

    mutating func take(_ count: Int) throws(WireError) -> ArraySlice<UInt8> {
        guard count <= rest.count else { throw .invalid("a truncated zone file") }
        defer { rest = rest.dropFirst(count) }
        return rest.prefix(count)
    }

    mutating func readSigned(_ byteCount: Int) throws(WireError) -> Int {
        let unused = 64 - 8 * byteCount
        return (try take(byteCount).reduce(0) { $0 << 8 | Int($1) } << unused) >> unused
    }

    mutating func readCount() throws(WireError) -> Int {
        let count = try readSigned(4)
        guard 0...ZoneFile.bytesMax ~= count else { throw .invalid("a count in a zone file") }
        return count
    }
}
