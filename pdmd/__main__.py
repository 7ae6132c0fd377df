"""The program `pdmd`, also started by `python -m pdmd`."""

from pdmd.io.command import arguments, run_command


def main() -> None:
    """Run the command line. Ctrl-C ends it in one line even while it is imported."""
    run_command(_command_line)


def _command_line() -> None:
    from pdmd.cli import app

    app(args=arguments())


if __name__ == "__main__":
    main()
