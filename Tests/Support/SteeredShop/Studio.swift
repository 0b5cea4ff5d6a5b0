import Apus

/// The program of docs/workflows/remote-steps.md, served with `RELEASE=studio`. The Python tests run that
/// page's worker and back end against it.
struct Studio: Registry { let video: EncodedVideo = EncodedVideo() }

struct Encode: Codable, Sendable { var file: Blob, height: Int }

struct EncodedVideo: DurableActor {
    struct Queues: Declarations { let uploads = Queue<Encode>() }

    let transcode: RemoteTask<Encode, Blob> = RemoteTask("transcode")
    let progress: DurableStream<Int> = DurableStream("progress")
    let options: ActorOptions = ActorOptions(uploadBytesMax: 1 << 30)

    func run(_ workflow: inout Workflow<Self>) async throws -> Blob {
        let request: Encode = try await workflow.next("upload", from: \.uploads).body
        return try await workflow.step(
            "encode", on: transcode.fairness(key: workflow.key.parts[0]), input: request, progress: progress,
            retry: .upTo(3))
    }
}
