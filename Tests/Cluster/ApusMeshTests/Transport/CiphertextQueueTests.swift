import ApusBase
import Testing

@testable import ApusMesh

struct CiphertextQueueTests {
    @Test("Bytes stay in order, however they are split", arguments: 1...10 as ClosedRange<UInt64>)
    func bytesStayInOrderHoweverTheyAreSplit(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        let queue = CiphertextQueue()
        var model: [UInt8] = []
        for _ in 0..<300 {
            let count = Int.random(in: 0...40, using: &random)
            var piece = (0..<count).map { _ in UInt8.random(in: 0...255, using: &random) }
            switch Int.random(in: 0...20, using: &random) {
            case 0:
                queue.removeAll()
                model = []
            case 1...10:
                piece.withUnsafeBytes(queue.append)
                model += piece
            default:
                let taken = piece.withUnsafeMutableBytes(queue.take)
                #expect(piece.prefix(taken) == model.prefix(count))
                model = Array(model.dropFirst(count))
            }
            #expect(Array(queue.bytes) == model)
        }
    }
}
