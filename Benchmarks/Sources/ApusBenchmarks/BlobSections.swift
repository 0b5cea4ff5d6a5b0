import Apus
import ApusProtocol
import Foundation

/// An actor that accepts large uploads.
struct Drive: DurableActor {
    let options: ActorOptions = ActorOptions(uploadBytesMax: 16 << 30)
}

extension Sections {
    /// Uploads and downloads a blob of `BENCH_BLOB_MB` (default 1,024) over HTTP, while calling other actors.
    @Sendable static func blobs() async throws -> [BenchResult] {
        let count = Bench.setting("BENCH_BLOB_MB") ?? 1_024
        let bench = try await BenchNode()
        defer { bench.remove() }
        let disk = try RawDisk.stream(in: bench.directory, bytes: count << 20)
        let piece: [UInt8] = (0..<1 << 20).map { _ in .random(in: 0...255) }
        let socket = try BlockingSocket(port: bench.node.port)
        let path = "/v2/actors/drive/a/blobs"
        let host = "HTTP/1.1\r\nHost: 127.0.0.1\r\n"
        var id = ""
        let upload = try await measure(bench) {
            try socket.write(Array("POST \(path) \(host)Content-Length: \(count << 20)\r\n\r\n".utf8))
            for _ in 0..<count { try socket.write(piece) }
            try socket.read(until: "\r\n\r\n")
            let reply = Payload(try socket.read(until: "}"))
            guard let found = reply["id"]?.string else {
                throw BenchError("the upload failed: \(reply.text)")
            }
            id = found
        }
        let download = try await measure(bench) {
            try socket.write(Array("GET \(path)/\(id) \(host)\r\n".utf8))
            try socket.read(until: "\r\n\r\n")
            for _ in 0..<count where memcmp(try socket.read(count: piece.count), piece, piece.count) != 0 {
                throw BenchError("the download differs from the upload")
            }
        }
        try await bench.stop()
        return [("upload", upload), ("download", download)].flatMap { name, found -> [BenchResult] in
            let rate = Double(count << 20) / 1_000_000 / found.seconds
            let result = BenchResult(
                "\(name) of a blob of \(count) MiB", rate, "MB/s", beside: (disk, "synced writes to a file"))
            return [result] + found.sideEffects
        }
    }
}
