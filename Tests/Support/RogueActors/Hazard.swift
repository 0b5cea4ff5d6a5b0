import Apus
import Foundation
import Synchronization

/// An actor whose traps leave a lock held, or happen at a known line.
public struct Hazard: DurableActor {
    public struct State: DurableState { public init() {} }

    public enum Lock: String, Codable, Sendable, CaseIterable {
        case staticLet, mutex, semaphore, standardOutput
    }

    public var options: ActorOptions { ActorOptions(turnTimeout: .seconds(2)) }

    public init() {}

    public struct Actions: Declarations {
        let trapHolding = Action<Lock, Int> { _, lock in Hazard.use(lock, index: 1) }
        let use = Action<Lock, Int> { _, lock in Hazard.use(lock, index: 0) }
        let trap = Action<Misdeed, Int> { _, deed in Hazard.trap(deed, Misdeed.one) }
        /// Aborts inside the allocator, which then stays locked.
        let freeTwice = Action<NoInput, NoOutput> { _ in
            let blocks = [malloc(5_000), malloc(5_000)]
            // The optimizer removes an allocation whose address does not escape.
            for block in blocks.reversed() {
                Misdeed.sink.store(Int(bitPattern: block), ordering: .sequentiallyConsistent)
            }
            for _ in 0..<2 { free(blocks[0]) }
        }
        /// By default, glibc raises its threshold for separate mappings when such a block is freed. A
        /// configured threshold stays fixed.
        let hasDefaultAllocator = Query<Bool> { _ in
            let wasMapped = Hazard.mapsLargeBlock()
            return wasMapped && !Hazard.mapsLargeBlock()
        }
        /// Fills this many MiB in small blocks, and frees them.
        let useMemory = Action<Int, Int> { _, mebibytes in
            let blocks = (0..<mebibytes * 16).map { [UInt8](repeating: UInt8($0 % 7 + 1), count: 64 << 10) }
            return blocks.reduce(0) { $0 + $1.count }
        }
        public init() {}
    }

    /// Allocates and frees a large block, and returns whether its header marked it as a separate mapping.
    private static func mapsLargeBlock() -> Bool {
        Misdeed.sink.store(Int(bitPattern: malloc(31 << 20)), ordering: .sequentiallyConsistent)
        let address = Misdeed.sink.load(ordering: .sequentiallyConsistent)
        defer { free(UnsafeMutableRawPointer(bitPattern: address)) }
        return UnsafePointer<Int>(bitPattern: address - 8).map { $0.pointee & 2 != 0 } ?? false
    }

    /// The line of the first case of `trap`. The other cases follow on the next lines.
    public static let firstTrapLine = #line + 3
    @inline(never) private static func trap(_ deed: Misdeed, _ one: Int) -> Int {
        switch deed {
        case .overflow: Int.max - 1 + one + one
        case .index: [7][one]
        case .cast: values[one] as! Int
        default: one == 0 ? 0 : trap(deed, one &+ 1) / 2 &+ one
        }
    }

    private static let values: [any Sendable] = [0, "text"]
    private static let setting = [7][Misdeed.one]
    private static let mutex = NSLock()
    private static let semaphore = DispatchSemaphore(value: 1)

    private struct Item: CustomStringConvertible {
        var index: Int
        var description: String { "item \([7][index])" }
    }

    private static func use(_ lock: Lock, index: Int) -> Int {
        switch lock {
        case .staticLet: return setting
        case .mutex: return mutex.withLock { [7][index] }
        case .semaphore:
            semaphore.wait()
            defer { semaphore.signal() }
            return [7][index]
        case .standardOutput:
            print(Item(index: index))
            return 7
        }
    }
}
