import Apus
import ApusClient
import ApusTesting
import Foundation
import Testing

@testable import ApusExampleActors

/// Stands in for the model: the vector points along one axis for cats, and along another for other texts.
private func embed(_ text: String) -> Data {
    (text.contains("cat") ? [1, 0] : [0, 1] as [Float]).withUnsafeBytes { Data($0) }
}

@Test func libraryFindsThePassagesOfTheLatestUpload() async throws {
    let node = try await TestNode(FakeServices().actors)
    node.replace(Library.embedQuestion) { question, _ in embed(question) }
    node.replace(Library.embedPassages) { share, attempt in
        let text = String(decoding: try await attempt.blobs.bytes(of: share.file), as: UTF8.self)
        return [Library.Passage(text: text, vector: embed(text))]
    }
    let library = node.client.library("a")
    for (name, text) in [("dogs", "dogs bark"), ("cats", "cats bark"), ("cats", "cats purr")] {
        _ = try await library.request(library.blobs.store(text.utf8, name: name), to: \.documents)
    }
    let matches = try await library.request("a cat", to: \.questions)
    #expect(matches.map(\.text) == ["cats purr", "dogs bark"])
}
