import ApusBase
import ApusClusterCore
import Testing

@Suite("Frames that arrive before registration")
struct EarlyFramesTests {
    @Test("The most recent small frames are buffered in order until they are taken")
    func recentSmallFramesAreBuffered() {
        let sender = NodeIncarnation(
            node: NodeID(rawValue: 1), incarnation: Incarnation(rawValue: 1), store: StoreID(high: 0, low: 1))
        var early = EarlyFrames()
        for number in 0...EarlyFrames.countMax { early.append([UInt8(number)], from: sender) }
        early.append([UInt8](repeating: 0, count: EarlyFrames.frameBytesMax + 1), from: sender)
        #expect(early.take().map(\.bytes) == (1...EarlyFrames.countMax).map { [UInt8($0)] })
        early.append([1], from: sender)
        #expect(early.take().isEmpty)
    }
}
