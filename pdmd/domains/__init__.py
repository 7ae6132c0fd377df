"""What a model's prompts are about: the open world, or a test world in which the truth about each sample is known.

General code asks `domain_of(teacher.domain)` and never names a test world. To add one:

1. Write its Domain, as sprites.py does for `pdmd/sprites/`, and list it in WORLDS below.
2. Name it as the `domain` in its teacher's pdmd.json. To ship that teacher, add it to SHIPPED in
   teachers/sources/built_in.py and to EMBEDDED in teachers/interface.py, with a recipe of its name. A teacher that is a
   FlowModel comes from the Domain's `module` instead, and is listed in BUILT_IN_MODULES.
3. Put its prompts for the benchmark's suites into prompts/NAME/, with the same file names as in prompts/.

The world then has fidelity and factor diversity. Metrics by its own `encoder` go into benchmark/metrics/world/.

open.py      the open domain, and the interface of a test world
sprites.py   the test world `sprites`
pans.py      the test world `pans`
captions.py  the default training prompts of the open domain
compat.py    the default training prompts of earlier versions
"""

from pdmd.domains.open import Domain, Reader
from pdmd.domains.pans import Pans
from pdmd.domains.sprites import Sprites

OPEN = Domain()
#: The test worlds, by the name that teachers and results state.
WORLDS: dict[str, Domain] = {world.name: world for world in [Sprites(), Pans()]}


def domain_of(name: str) -> Domain:
    """The test world of this name, or else the open domain. A teacher's pdmd.json may call its own prompts anything,
    and a saved result may come from a version with more worlds, so other names are not errors here."""
    return WORLDS.get(name, OPEN)
