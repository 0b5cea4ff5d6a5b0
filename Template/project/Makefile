# These flags shorten the build by omitting debug information and part of the index. Changing them rebuilds everything.
# Without a fixed choice of colors, `make run` and `make dev` would each compile Apus.
FLAGS = --no-color-diagnostics -debug-info-format none -Xswiftc -index-ignore-system-modules \
	$(if $(and $(filter Linux,$(shell uname)),$(shell command -v ld.lld 2> /dev/null)),-Xswiftc -use-ld=lld) \
	-Xswiftc -driver-batch-size-limit -Xswiftc 100

.PHONY: build dev reset run test flags

build:
	swift build $(FLAGS) --product App

dev:
	@exec ./dev

reset:
	rm -rf apus-data
	@mkdir -p .build && touch .build/reset-requested
	@echo "A node of 'make dev' restarts by itself. Restart any other node that used this data."

run:
	swift run $(FLAGS) App

test:
	swift test $(FLAGS)

flags:
	@echo $(FLAGS)
