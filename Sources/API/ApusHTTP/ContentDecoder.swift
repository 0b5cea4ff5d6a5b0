import Apus
import CApusZlib

/// Decompresses a `gzip` or `deflate` body in pieces of bounded size.
///
/// This replaces async-http-client's decompression, which reports an empty body, concatenated gzip members
/// and raw deflate data as connection errors. Those errors would make a step repeat a successful request.
final class ContentDecoder {
    private static let pieceBytesMax: Int = 64 << 10

    /// The zlib state. It is allocated on the heap because zlib requires a stable address.
    private let stream: UnsafeMutablePointer<z_stream> = .allocate(capacity: 1)
    private let allowsRawDeflate: Bool
    private var input: ArraySlice<UInt8> = []
    private var isInsideMember: Bool = false
    private var hasEndedMember: Bool = false

    /// Creates a decoder for `gzip`, `x-gzip` or `deflate`. Returns `nil` for any other content coding.
    init?(coding: String) {
        stream.initialize(to: z_stream())
        allowsRawDeflate = coding == "deflate"
        guard allowsRawDeflate || coding == "gzip" || coding == "x-gzip" else { return nil }
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    /// Whether the input so far is a complete compressed body.
    var isComplete: Bool { !isInsideMember && (input.isEmpty || hasEndedMember) }

    func append(_ bytes: [UInt8]) { input = (Array(input) + bytes)[...] }

    /// Returns the next chunk of decompressed data, or `nil` if more input is needed.
    func next() throws(Unretryable) -> [UInt8]? {
        while isInsideMember || startMember() {
            var status = Z_OK
            let piece = [UInt8](unsafeUninitializedCapacity: Self.pieceBytesMax) { output, count in
                input.withUnsafeMutableBufferPointer { [stream] source in
                    stream.pointee.next_in = source.baseAddress
                    stream.pointee.avail_in = uInt(source.count)
                    stream.pointee.next_out = output.baseAddress
                    stream.pointee.avail_out = uInt(Self.pieceBytesMax)
                    status = inflate(stream, Z_NO_FLUSH)
                }
                count = Self.pieceBytesMax - Int(stream.pointee.avail_out)
            }
            input = input.suffix(Int(stream.pointee.avail_in))
            guard [Z_OK, Z_STREAM_END, Z_BUF_ERROR].contains(status) else {
                throw Unretryable("the response's body is damaged or does not match its Content-Encoding")
            }
            if status == Z_STREAM_END {
                isInsideMember = false
                hasEndedMember = true
            }
            if !piece.isEmpty { return piece }
            if isInsideMember { break }
        }
        return nil
    }

    /// Initializes zlib for the next compressed stream, detecting its format from the first two bytes.
    /// Returns `false` if there is too little input or only trailing data.
    private func startMember() -> Bool {
        guard input.count >= 2 else { return false }
        let header = input.prefix(2).reduce(0) { $0 << 8 | Int($1) }
        let isGzip = header == 0x1F8B
        let isZlib = header & 0x0F00 == 0x0800 && header % 31 == 0
        guard isGzip || !hasEndedMember else {
            // Ignore data after the end of the compressed stream, as browsers do. Keep its first two bytes,
            // so that later calls also fail this check.
            input = input.prefix(2)
            return false
        }
        inflateEnd(stream)
        // Ignore the result, because `inflate` fails if initialization did. A window size of -15 selects raw
        // deflate, and 15 + 32 detects gzip or zlib.
        _ = apus_inflate_init(stream, allowsRawDeflate && !isGzip && !isZlib ? -15 : 15 + 32)
        isInsideMember = true
        return true
    }
}
