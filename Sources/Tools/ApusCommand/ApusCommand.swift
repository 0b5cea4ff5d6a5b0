import ApusCLI
import ArgumentParser
import CApusCommand

/// The entry point of `apus`. The target is not named `apus`, because its folder would collide with `Apus` on
/// case-insensitive file systems.
@main
enum ApusCommand {
    static func main() async {
        // A report queries the databases of a backup on several threads.
        apus_disable_sqlite_statistics()
        await OperatorCommand.runProgram()
    }
}
