import CApusTraps
import Foundation
import Synchronization

/// A function on the stack of a thread that has trapped.
struct SourceFrame: Hashable, Sendable {
    /// The demangled function name.
    var function: String
    /// The source file path, or an empty string if the function has no debug information.
    var path = ""
    var line = 0
}

/// Looks up addresses in the program's debug information with `llvm-symbolizer` or `addr2line`.
///
/// A separate process keeps the memory for the debug information out of the node. It starts at the first
/// lookup and exits when it has been idle for a while.
final class Symbolizer: Sendable {
    /// A symbolizer for each file that can contain user code.
    private static let all: [Symbolizer] = [Symbolizer(APUS_EXECUTABLE), Symbolizer(APUS_OWN_LIBRARY)]

    private struct State {
        var process: apus_symbolizer?
        /// Output that is not yet a complete line.
        var partialLine: [UInt8] = []
        /// Cached frames by file address, with inlined functions first.
        var frameCache: [UInt: [SourceFrame]] = [:]
        var lastUse: UInt64 = 0

        mutating func stop() {
            if let process { apus_symbolizer_stop(process) }
            process = nil
            partialLine = []
        }
    }

    private static let idleMicros: UInt64 = 10_000_000
    private static let cacheEntriesMax = 10_000
    /// The tools in the order of preference. Names without a slash are looked up in `PATH`.
    private static let tools: [String] = ["llvm-symbolizer", "addr2line", "/usr/bin/addr2line"]

    private let file: apus_code_file
    private let state = Mutex(State())

    private init(_ file: apus_code_file) { self.file = file }

    /// Returns the frames at the addresses that lie in the program, or nil if no tool responds in time.
    /// - Parameter deadline: microseconds of `SystemClock.uptimeMicros`.
    static func frames(at addresses: [UInt], deadline: UInt64) -> [SourceFrame]? {
        var frames: [UInt: [SourceFrame]] = [:]
        for symbolizer in all {
            guard let found = symbolizer.framesByAddress(addresses, deadline) else { return nil }
            frames.merge(found) { first, _ in first }
        }
        return addresses.flatMap { frames[$0] ?? [] }
    }

    private func framesByAddress(_ addresses: [UInt], _ deadline: UInt64) -> [UInt: [SourceFrame]]? {
        let pairs: [(UInt, UInt)] = Set(addresses).map { ($0, apus_symbol_file_address($0, file)) }
        let fileAddresses: [UInt: UInt] = Dictionary(uniqueKeysWithValues: pairs).filter { $0.value != 0 }
        return state.withLock { state in
            if state.frameCache.count > Self.cacheEntriesMax { state.frameCache = [:] }
            let missing = Set(fileAddresses.values).subtracting(state.frameCache.keys).sorted()
            guard missing.isEmpty || lookUp(missing, &state, deadline) else { return nil }
            return fileAddresses.compactMapValues { state.frameCache[$0] }
        }
    }

    private func lookUp(_ addresses: [UInt], _ state: inout State, _ deadline: UInt64) -> Bool {
        defer { state.lastUse = SystemClock.uptimeMicros }
        if Self.query(addresses, &state, deadline) { return true }
        for tool in Self.tools where SystemClock.uptimeMicros < deadline {
            let process = apus_symbolizer_start(tool, tool.hasSuffix("llvm-symbolizer"), file)
            guard process.socket >= 0 else { continue }
            state.process = process
            guard Self.query(addresses, &state, deadline) else { continue }
            let isWatched: Bool = SystemThread.startIfPossible(name: "apus-symbols") { self.stopWhenIdle() }
            if !isWatched { state.stop() }
            return true
        }
        return false
    }

    private func stopWhenIdle() {
        let pause = Parker()
        while state.withLock({ state in
            if SystemClock.uptimeMicros - state.lastUse >= Self.idleMicros { state.stop() }
            return state.process != nil
        }) { pause.park(micros: Self.idleMicros) }
    }

    /// Looks up addresses with the running tool and caches the frames. If that fails, stops the tool and
    /// returns false.
    ///
    /// Both tools print each address, followed by a function and a `path:line` for each frame. Address 0
    /// marks the end of a query.
    private static func query(_ addresses: [UInt], _ state: inout State, _ deadline: UInt64) -> Bool {
        guard let socket = state.process?.socket else { return false }
        let request = (addresses + [0]).map { "0x\(String($0, radix: 16))\n" }.joined()
        var found: [UInt: [SourceFrame]] = [:]
        var current: UInt?
        let isSent = send(socket, request, request.utf8.count, Int32(MSG_NOSIGNAL)) == request.utf8.count
        while isSent, let line = readLine(socket, &state.partialLine, deadline) {
            if line.hasPrefix("0x"), let address = UInt(line.dropFirst(2), radix: 16) {
                guard address != 0 else {
                    state.frameCache.merge(found) { $1 }
                    return true
                }
                current = address
                found[address] = []
            } else if let current, let place = readLine(socket, &state.partialLine, deadline), line != "??" {
                found[current]?.append(SourceFrame(symbol: line, place: place))
            }
        }
        state.stop()
        return false
    }

    private static func readLine(_ socket: Int32, _ unread: inout [UInt8], _ deadline: UInt64) -> String? {
        while true {
            if let end = unread.firstIndex(of: 0x0A) {
                defer { unread.removeSubrange(...end) }
                return String(decoding: unread[..<end], as: UTF8.self)
            }
            let now = SystemClock.uptimeMicros
            guard now < deadline else { return nil }
            var input = pollfd(fd: socket, events: Int16(POLLIN), revents: 0)
            guard poll(&input, 1, Int32(clamping: (deadline - now) / 1_000 + 1)) > 0 else { continue }
            var buffer = [UInt8](repeating: 0, count: 4_096)
            let count = read(socket, &buffer, 4_096)
            guard count > 0 else { return nil }
            unread += buffer[..<count]
        }
    }
}

extension SourceFrame {
    /// Parses a frame from a mangled symbol and a `path:line` string, ignoring any trailing text.
    init(symbol: String, place: String = "") {
        let demangled = apus_symbol_demangle(symbol)
        defer { free(demangled) }
        self.init(function: demangled.map { String(cString: $0) } ?? symbol)
        guard let colon = place.lastIndex(of: ":"), !place.hasPrefix("??") else { return }
        path = String(place[..<colon])
        line = Int(place[colon...].dropFirst().prefix(while: \.isNumber)) ?? 0
    }

    /// Describes an address using only the dynamic symbol table.
    init(exported address: UInt) {
        self.init(
            symbol: withUnsafeTemporaryAllocation(of: CChar.self, capacity: 1_024) { text in
                apus_symbol_describe(address, text.baseAddress, text.count)
                return text.baseAddress.map { String(cString: $0) } ?? ""
            })
    }
}
