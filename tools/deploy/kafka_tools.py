"""Apache Kafka's programs, from the jars that `run` has fetched."""

import shlex

from host import REPOSITORY, SMALL_JVM, TARGET
from reader import PROGRAMS


def java(main: str) -> list[str]:
    logging = f"-Dlog4j2.configurationFile={REPOSITORY}/tools/compat/clients/java/log4j2.properties"
    return ["java", *SMALL_JVM, logging, "-cp", (TARGET / "deploy/kafka.classpath").read_text().strip(), main]


def install_script(name: str, main: str) -> None:
    """Puts a script of Kafka's distribution on the reader's PATH."""
    script = PROGRAMS / name
    script.write_text(f'#!/bin/sh\nexec {shlex.join(java(main))} "$@"\n')
    script.chmod(0o755)
