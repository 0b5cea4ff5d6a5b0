/// A framing error. The connection must be closed, because the bytes that follow cannot be trusted.
package enum MeshFrameError: Error, Hashable, Sendable, CustomStringConvertible {
    case tooLong(bytes: Int, limit: Int)
    case unknownLane(UInt8)
    case wrongLane(MeshLane, expected: MeshLane)
    case unknownFlags(UInt16)
    case checksum(FrameKind)

    package var description: String {
        switch self {
        case .tooLong(let bytes, let limit): "a frame has length \(bytes), but the limit is \(limit)"
        case .unknownLane(let lane): "a frame is for lane \(lane), which does not exist"
        case .wrongLane(let lane, let expected):
            "a frame for lane \(lane) arrived on a connection for lane \(expected)"
        case .unknownFlags(let flags): "a frame has unknown flags \(flags)"
        case .checksum(let kind):
            "the checksum of a frame of kind \(kind.rawValue) does not match: the data is damaged"
        }
    }
}

/// Incrementally splits a byte stream into frames.
///
/// Each payload is copied once, from the read buffer into the frame. After an error, all later calls throw
/// the same error.
package struct FrameDecoder: Sendable {
    /// The largest payload size that a frame header may declare. The limit is small until the handshake
    /// completes.
    package var payloadBytesMax: Int
    /// The lane that every frame header must specify, or nil until the connection's lane is known.
    package var lane: MeshLane?

    private var partialHeader: [UInt8] = []
    private var currentHeader: FrameHeader?
    private var payload: [UInt8] = []
    private var failure: MeshFrameError?

    package init(payloadBytesMax: Int = Frame.payloadBytesMax, lane: MeshLane? = nil) {
        self.payloadBytesMax = payloadBytesMax
        self.lane = lane
    }

    /// Whether a frame has been partially received.
    package var isInsideFrame: Bool { currentHeader != nil || !partialHeader.isEmpty }

    /// Consumes bytes from the front of `input`.
    ///
    /// - Returns: The next complete frame, or nil if more input is needed.
    package mutating func next(_ input: inout UnsafeRawBufferPointer) throws(MeshFrameError) -> Frame? {
        if let failure { throw failure }
        do throws(MeshFrameError) {
            if currentHeader == nil {
                guard let header = takeHeader(&input) else { return nil }
                try check(header)
                currentHeader = header
            }
            guard let header = currentHeader, takePayload(header, &input) else { return nil }
            defer { currentHeader = nil }
            let whole = payload
            payload = []
            guard header.checksumMatches(whole) else { throw MeshFrameError.checksum(header.kind) }
            return Frame(header.kind, whole)
        } catch {
            failure = error
            payload = []
            throw error
        }
    }

    private mutating func takeHeader(_ input: inout UnsafeRawBufferPointer) -> FrameHeader? {
        if partialHeader.isEmpty, input.count >= Frame.headerBytes {
            defer { input = input.dropping(Frame.headerBytes) }
            return FrameHeader(input)
        }
        let missing = min(Frame.headerBytes - partialHeader.count, input.count)
        partialHeader.append(contentsOf: input[..<missing])
        input = input.dropping(missing)
        guard partialHeader.count == Frame.headerBytes else { return nil }
        defer { partialHeader.removeAll(keepingCapacity: true) }
        return partialHeader.withUnsafeBytes { FrameHeader($0) }
    }

    private func check(_ header: FrameHeader) throws(MeshFrameError) {
        guard header.payloadBytes <= payloadBytesMax else {
            throw .tooLong(bytes: header.payloadBytes, limit: payloadBytesMax)
        }
        guard let found = MeshLane(rawValue: header.lane) else { throw .unknownLane(header.lane) }
        if let lane, found != lane { throw .wrongLane(found, expected: lane) }
        guard header.flags == 0 else { throw .unknownFlags(header.flags) }
    }

    /// Consumes payload bytes, and returns whether the payload is complete.
    private mutating func takePayload(_ header: FrameHeader, _ input: inout UnsafeRawBufferPointer) -> Bool {
        let taken = min(header.payloadBytes - payload.count, input.count)
        guard taken > 0 else { return payload.count == header.payloadBytes }
        // Reserving the announced length is safe, because the pages of a large allocation use no physical
        // memory until they are written.
        if payload.isEmpty { payload.reserveCapacity(header.payloadBytes) }
        payload.append(contentsOf: UnsafeRawBufferPointer(rebasing: input[..<taken]))
        input = input.dropping(taken)
        return payload.count == header.payloadBytes
    }
}

extension UnsafeRawBufferPointer {
    /// Returns the buffer without its first `count` bytes.
    func dropping(_ count: Int) -> UnsafeRawBufferPointer { UnsafeRawBufferPointer(rebasing: self[count...]) }
}
