import ApusCLI
import Testing

@Suite("Path forms") struct PathFormTests {
    @Test("A key with a delimiter is sent to an older node only after a probe")
    func olderFormsNeedProbes() {
        let forms: [PathForm] = PathForm.all(method: "DELETE", path: "/v2/actors/box/a%2Cb")
        let paths: [String] = forms.map(\.path)
        let probeCounts: [Int] = forms.map(\.probes.count)
        #expect(paths == ["/v2/actors/box/~/escaped/a~2Cb", "/v2/actors/box/a%2Cb", "/actors/box/a%2Cb"])
        #expect(probeCounts == [0, 1, 2])
    }

    @Test("A route that an older node lacks never becomes part of a key")
    func unknownRouteHasNoLegacyForm() {
        #expect(PathForm.all(method: "DELETE", path: "/v2/actors/box/a/blobs/1").count == 1)
        #expect(PathForm.all(method: "GET", path: "/v2/actors/box/a/queues").count == 1)
        #expect(PathForm.all(method: "GET", path: "/v2/actors/box/a/history?run=previous").count == 2)
    }
}
