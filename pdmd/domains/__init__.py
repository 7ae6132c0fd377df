"""What a model's prompts are about: the open world, or a test world in which the truth about each sample is known.

A test world, such as `sprites`, is a small synthetic data set. Its scenes are described by factors, such as colour or
motion. A prompt states the values of some factors, and the world's reader reads them back from a sample's pixels. Every
other model belongs to the open domain. A `Domain` gives the trainer and the benchmark what depends on this choice, such
as the default training prompts. Open open.py first.

open.py      the open domain, and the interface of a test world
sprites.py   the Domain of the test world `sprites`, whose scenes, reader and teachers are in pdmd/sprites/
pans.py      the Domain of the test world `pans`
pans_world/  the scenes, the reader and the teacher of `pans`
captions.py  the default training prompts of the open domain

General code asks `domain_of(teacher.domain)` and never names a test world. To add a test world:

1. Write its Domain, as sprites.py does for `pdmd/sprites/`, and list it in WORLDS below.
2. Name it as the `domain` in its teacher's pdmd.json. To ship that teacher, add it to SHIPPED in
   teachers/sources/built_in.py and to EMBEDDED in teachers/interface.py, with a recipe of its name. A teacher that is a
   FlowModel comes from the Domain's `module` instead, and is listed in BUILT_IN_MODULES.
3. Put its prompts for the benchmark's suites into prompts/NAME/, with the same file names as in prompts/.

The benchmark then measures the world's fidelity (prompt accuracy) and factor diversity. Metrics that use the world's
`encoder` go into benchmark/metrics/world/.
"""

from pdmd.domains.open import Domain, Reader
from pdmd.domains.pans import Pans
from pdmd.domains.sprites import Sprites

OPEN = Domain()
#: The test worlds, by the name that teachers and results state.
WORLDS: dict[str, Domain] = {world.name: world for world in [Sprites(), Pans()]}


def domain_of(name: str) -> Domain:
    """Return the test world of this name, or the open domain for any other name.

    An unknown name is no error: a teacher's pdmd.json may give its domain any name, and a saved result may come from a
    version with more worlds.
    """
    return WORLDS.get(name, OPEN)
