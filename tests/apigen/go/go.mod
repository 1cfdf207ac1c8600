// This file only marks the module's root. Select the dependencies with -modfile=pins/VERSION.mod.
module kubus/apigen

go 1.26.0
