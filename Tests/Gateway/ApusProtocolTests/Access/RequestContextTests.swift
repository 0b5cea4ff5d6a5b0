import ApusBase
import ApusProtocol
import Testing

@Suite("Request contexts") struct RequestContextTests {
    private static let ids = "0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7"

    @Test("A traceparent is read and written")
    func aTraceparentIsReadAndWritten() throws {
        let trace = try #require(TraceContext(traceparent: "00-\(Self.ids)-01", tracestate: "a=1,b=2"))
        #expect(trace.traceparent == "00-\(Self.ids)-01" && trace.isSampled)
        #expect(trace.parentID == "00f067aa0ba902b7" && trace.tracestate == "a=1,b=2")
        #expect(TraceContext(traceparent: "01-\(Self.ids)-ff")?.traceparent == "00-\(Self.ids)-03")
        #expect(TraceContext(traceparent: "cc-\(Self.ids)-00-future")?.traceparent == "00-\(Self.ids)-00")
    }

    @Test(
        "An invalid traceparent is ignored",
        arguments: [
            "", "00-\(ids)-1", "00-\(ids)-01-more", "ff-\(ids)-01", "cc-\(ids)-01.more",
            "00-\(ids.uppercased())-01",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
        ])
    func anInvalidTraceparentIsIgnored(text: String) { #expect(TraceContext(traceparent: text) == nil) }

    @Test("A tracestate is cut between entries and cannot break a header")
    func aTracestateIsCutBetweenEntriesAndCannotBreakAHeader() {
        func state(_ text: String) -> String? {
            TraceContext(traceparent: "00-\(Self.ids)-01", tracestate: text)?.tracestate
        }
        #expect(state("a=1,b=" + String(repeating: "x", count: 600)) == "a=1")
        #expect(state("a=1\r\nCookie: x") == nil)
        #expect(state("a=1,broken,B=2,c=,d=4") == "a=1,d=4")
    }

    @Test("The encoding matches the golden bytes")
    func goldenBytes() throws {
        #expect(RequestContext(scopes: [.read, .call]).encoded() == [0, 3])
        let parent = "00-00000000000000010000000000000002-0000000000000003-01"
        let context = RequestContext(
            name: "a", scopes: .call, connection: ConnectionID(rawValue: 9),
            trace: TraceContext(traceparent: parent, tracestate: "s=1"))
        let numbers: [UInt8] = [9, 1, 2, 3].flatMap { (low: UInt8) -> [UInt8] in [low, 0, 0, 0, 0, 0, 0, 0] }
        let bytes: [UInt8] = [[7, 2, 1, 97], numbers, [1, 3, 115, 61, 49]].flatMap { $0 }
        #expect(context.encoded() == bytes)
        #expect(try RequestContext.decode(bytes) == context)
        for end in bytes.indices {
            #expect(throws: WireError.self) { try RequestContext.decode(Array(bytes[..<end])) }
        }
        #expect(throws: WireError.self) { try RequestContext.decode([32, 2]) }
    }

    @Test("A trace without a client has golden bytes")
    func goldenBytesOfATraceWithoutAClient() throws {
        let parent = "00-00000000000000010000000000000002-0000000000000003-01"
        let trace = try #require(TraceContext(traceparent: parent))
        let body = [1, 2, 3].flatMap { (low: UInt8) -> [UInt8] in [low, 0, 0, 0, 0, 0, 0, 0] } + [1, 0]
        #expect(RequestOrigin(trace: trace).encoded() == [0x80] + body)
        let origin = try RequestOrigin.decode([0x80] + body)
        #expect(origin.trace == trace && origin.client == nil)
        #expect(RequestOrigin().encoded() == nil)
        #expect(trace.encodedItem() == [1] + body)
        #expect(try TraceContext.decodeItem([1] + body) == trace)
        #expect(throws: WireError.self) { try TraceContext.decodeItem([2] + body) }
    }

    @Test("A context with claims has golden bytes")
    func goldenBytesWithClaims() throws {
        var context = RequestContext(scopes: .call)
        context.claims = Claims(subject: "a", json: "{}")
        let bytes: [UInt8] = [8, 2, 1, 97, 2, 123, 125]
        #expect(context.encoded() == bytes)
        #expect(try RequestContext.decode(bytes) == context)
        #expect(throws: WireError.self) { try RequestContext.decode(bytes.dropLast()) }
    }
}
